package engine

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/catalog"
	"github.com/minictl/minictl/cmd/internal/state"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/remote"
)

// pluginAtStart bounds how long the start of the daemon waits for one plugin, for one endpoint whose interface is gone.
const pluginAtStart = 2 * time.Second

// retryEvery is how often plugins that could not be told of an end are tried again.
const retryEvery = 5 * time.Second

// pendingDelete is something that has ended here and a plugin could not be told of: an endpoint, a network of all hosts with its
// last endpoint here (Endpoint is empty), an address, or a pool (Address is invalid too).
type pendingDelete struct {
	ID          string     `json:"id"`
	Plugin      string     `json:"plugin"`
	Network     string     `json:"network"`
	NetworkName string     `json:"networkName"`
	Global      bool       `json:"global,omitempty"`
	Endpoint    string     `json:"endpoint,omitempty"`
	Names       []string   `json:"names,omitempty"` // of the endpoint
	Pool        string     `json:"pool,omitempty"`
	Address     netip.Addr `json:"address,omitzero"`
}

// words say what the plugin still has.
func (d *pendingDelete) words() string {
	switch {
	case d.Address.IsValid():
		return fmt.Sprintf("address %s of network %s", d.Address, d.NetworkName)
	case d.Pool != "":
		return fmt.Sprintf("pool %s of network %s", d.Pool, d.NetworkName)
	case d.Endpoint != "" && len(d.Names) > 0:
		return fmt.Sprintf("endpoint %s (%s) of network %s", short(d.Endpoint), d.Names[0], d.NetworkName)
	case d.Endpoint != "":
		return fmt.Sprintf("endpoint %s of network %s", short(d.Endpoint), d.NetworkName)
	}
	return "network " + d.NetworkName
}

// network returns enough of the network to leave it.
func (d *pendingDelete) network() *catalog.Network {
	n := &catalog.Network{ID: d.Network, Name: d.NetworkName, Driver: d.Plugin, Scope: catalog.ScopeLocal}
	if d.Global {
		n.Scope = catalog.ScopeGlobal
	}
	return n
}

// pendingDeletes are all of them, also in this host's state: they outlive the daemon.
type pendingDeletes struct {
	mu   sync.Mutex
	list map[string]pendingDelete
}

func (d *pendingDeletes) all() []pendingDelete {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.SortedFunc(maps.Values(d.list), func(a, b pendingDelete) int { return strings.Compare(a.words(), b.words()) })
}

// deleteLater keeps what a plugin has missed: it is retried until the plugin answers.
func (e *Engine) deleteLater(d pendingDelete, why error) {
	d.ID = state.NewID()
	e.log.Warn("a plugin could not be told of an end, and is told later", "plugin", d.Plugin, "has", d.words(), "err", why)
	e.pending.mu.Lock()
	if e.pending.list == nil {
		e.pending.list = map[string]pendingDelete{}
	}
	e.pending.list[d.ID] = d
	e.pending.mu.Unlock()
	if err := e.state.Put(state.Debts, d.ID, d); err != nil {
		e.log.Error("keep what a plugin has to be told", "plugin", d.Plugin, "err", err)
	}
}

// adoptPlugins tells the drivers what an earlier daemon told their plugins.
func (e *Engine) adoptPlugins(ctx context.Context) error {
	if e.cfg.Plugins == nil {
		return nil
	}

	adopt := func(n *catalog.Network, endpoints ...string) {
		if d := e.plugin(n); d != nil {
			var ids []netdriver.EndpointID
			for _, id := range endpoints {
				ids = append(ids, netdriver.EndpointID(id))
			}
			d.Adopt(netdriver.NetworkID(n.ID), ids...)
		}
	}
	for _, n := range e.networks.Local() {
		adopt(n)
	}

	for _, b := range e.boxes {
		for _, ep := range b.statusCopy().Endpoints {
			adopt(&catalog.Network{ID: ep.NetworkID, Driver: ep.Driver}, ep.ID)
		}
	}

	return state.Each(e.state, state.Debts, func(d pendingDelete) {
		if e.pending.list == nil {
			e.pending.list = map[string]pendingDelete{}
		}
		e.pending.list[d.ID] = d
		switch {
		case d.Pool != "":
		case d.Endpoint != "":
			adopt(d.network(), d.Endpoint)
		default:
			adopt(d.network())
		}
	})
}

// pluginLoop tells plugins what they could not be told, and of the cluster's members.
func (e *Engine) pluginLoop() {
	if e.cfg.Plugins == nil {
		return
	}

	tick := time.NewTicker(retryEvery)
	defer tick.Stop()

	for {
		e.retryDeletes(e.ctx, func(pendingDelete) bool { return true })
		e.tellNodes(e.ctx)
		select {
		case <-tick.C:
		case <-e.pluginWake:
		case <-e.ctx.Done():
			return
		}
	}
}

// retryDeletes tries those that which says. What is left of them is the error.
func (e *Engine) retryDeletes(ctx context.Context, which func(pendingDelete) bool) error {
	missing := map[string]error{} // plugins that did not answer
	for _, d := range e.pending.all() {
		if !which(d) || missing[d.Plugin] != nil {
			continue
		}

		if err := e.retryDelete(ctx, d); err != nil {
			missing[d.Plugin] = fmt.Errorf("plugin %s still has %s: %w", d.Plugin, d.words(), err)
			e.log.Debug("a plugin can still not be told of an end", "plugin", d.Plugin, "has", d.words(), "err", err)
			continue
		}

		e.log.Info("a plugin has been told of an end at last", "plugin", d.Plugin, "had", d.words())
		e.pending.mu.Lock()
		delete(e.pending.list, d.ID)
		e.pending.mu.Unlock()

		if err := e.state.Delete(state.Debts, d.ID); err != nil {
			e.log.Error("forget what a plugin had to be told", "plugin", d.Plugin, "err", err)
		}
	}
	return errors.Join(slices.Collect(maps.Values(missing))...)
}

func (e *Engine) retryDelete(ctx context.Context, d pendingDelete) error {
	if err := e.cfg.Plugins.Present(d.Plugin); err != nil {
		return err
	}

	if d.Pool != "" {
		a := e.cfg.Plugins.Allocator(d.Plugin)
		if d.Address.IsValid() {
			return a.ReleaseAddress(ctx, d.Pool, d.Address)
		}
		return a.ReleasePool(ctx, d.Pool)
	}

	n, dr := d.network(), e.cfg.Plugins.Driver(d.Plugin)
	if d.Endpoint != "" {
		if err := dr.Leave(ctx, n.ForDriver(), netdriver.Endpoint{ID: netdriver.EndpointID(d.Endpoint)}); err != nil {
			return err
		}
		e.netMu.Lock()
		last := e.detach(n, d.Endpoint)
		e.netMu.Unlock()
		if last {
			e.pluginRemove(ctx, dr, n)
		}
		return nil
	}
	return dr.Remove(ctx, n.ForDriver())
}

// tellNodes tells plugins that connect hosts which of them there are.
func (e *Engine) tellNodes(ctx context.Context) {
	if !e.cl.Clustered() {
		return
	}

	self := e.cl.Self().ID
	var nodes []remote.Node
	for _, m := range cluster.Hosts(e.cl.Members()) {
		if m.Alive && m.Addr.IsValid() {
			nodes = append(nodes, remote.Node{Addr: m.Addr.Addr(), Self: m.ID == self})
		}
	}

	for _, d := range e.cfg.Plugins.Drivers() {
		if e.cfg.Plugins.Present(d.Type()) != nil {
			continue
		}
		if err := d.SetNodes(ctx, nodes); err != nil {
			e.log.Debug("a plugin is told of the cluster's members later", "plugin", d.Type(), "err", err)
		}
	}
}

// pluginWarnings name, for docker info, the networks that wait for a plugin and what plugins could not be told.
func (e *Engine) pluginWarnings(ctx context.Context) []string {
	if e.cfg.Plugins == nil {
		return nil
	}

	var out []string
	all, err := e.networks.All(ctx)
	if err != nil {
		return nil
	}

	for _, n := range all {
		for _, plugin := range e.pluginsOf(n) {
			if err := e.cfg.Plugins.Present(plugin); err != nil {
				out = append(out, fmt.Sprintf("WARNING: network %s waits for its plugin: %v", n.Name, err))
			}
		}
	}

	for _, d := range e.pending.all() {
		out = append(out, fmt.Sprintf("WARNING: plugin %s could not be told that this has ended, and is told when it answers: %s", d.Plugin, d.words()))
	}
	return out
}

// pluginsOf are the programs that have a part in a network.
func (e *Engine) pluginsOf(n *catalog.Network) []string {
	var out []string
	if e.plugin(n) != nil {
		out = append(out, n.Driver)
	}
	if n.IPAM != "" && n.IPAM != n.Driver {
		out = append(out, n.IPAM)
	}
	return out
}
