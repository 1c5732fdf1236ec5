package networks

import (
	"cmp"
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
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/remote"
)

// pluginAtStart bounds how long a starting daemon waits for a plugin to restore one endpoint.
const pluginAtStart = 2 * time.Second

// retryEvery is how often pending deletes are retried.
const retryEvery = 5 * time.Second

// pendingDelete is a delete that a libnetwork plugin missed, or the plugins of the driver cni.
// It is for an address, a pool (no Address), an endpoint (no Pool), or a network (no Endpoint either).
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

	why  error // of this daemon's last attempt
	turn int   // lower ones are tried first
}

// cni reports whether the delete is for CNI plugins.
func (d *pendingDelete) cni() bool { return d.Plugin == netdriver.TypeCNI && d.Endpoint != "" }

// queue identifies the deletes that are put off when one of them fails. Each CNI network has plugins of its own.
func (d *pendingDelete) queue() string {
	if d.cni() {
		return d.Network
	}
	return d.Plugin
}

// describe names what the plugin still holds.
func (d *pendingDelete) describe() string {
	switch {
	case d.Address.IsValid():
		return fmt.Sprintf("address %s of network %s", d.Address, d.NetworkName)
	case d.Pool != "":
		return fmt.Sprintf("pool %s of network %s", d.Pool, d.NetworkName)
	case d.Endpoint != "" && len(d.Names) > 0:
		return fmt.Sprintf("endpoint %s (%s) of network %s", state.ShortID(d.Endpoint), d.Names[0], d.NetworkName)
	case d.Endpoint != "":
		return fmt.Sprintf("endpoint %s of network %s", state.ShortID(d.Endpoint), d.NetworkName)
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

// pendingDeletes is the list of them. It is also stored, so it outlives the daemon.
type pendingDeletes struct {
	mu   sync.Mutex
	list map[string]pendingDelete
}

func (d *pendingDeletes) all() []pendingDelete {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.SortedFunc(maps.Values(d.list), func(a, b pendingDelete) int {
		return cmp.Or(cmp.Compare(a.turn, b.turn), strings.Compare(a.describe(), b.describe()))
	})
}

// failed notes a failed attempt. CNI plugins may refuse one endpoint for good, so it goes behind the others.
func (d *pendingDeletes) failed(id string, why error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if p, ok := d.list[id]; ok {
		p.why = why
		if p.cni() {
			p.turn++
		}
		d.list[id] = p
	}
}

// deleteLater records a delete that a plugin missed. It is retried until the plugin answers.
func (ns *Networks) deleteLater(d pendingDelete, why error) {
	d.ID, d.why = cmp.Or(d.Endpoint, state.NewID()), why // an endpoint is listed once
	ns.cfg.Log.Warn("a plugin missed a delete, will retry", "plugin", d.Plugin, "object", d.describe(), "err", why)
	ns.pending.mu.Lock()
	if ns.pending.list == nil {
		ns.pending.list = map[string]pendingDelete{}
	}
	ns.pending.list[d.ID] = d
	ns.pending.mu.Unlock()
	if err := ns.cfg.State.Put(state.PendingDeletes, d.ID, d); err != nil {
		ns.cfg.Log.Error("save a pending delete", "plugin", d.Plugin, "err", err)
	}
}

// adoptPlugins restores the drivers' knowledge of what an earlier daemon told their plugins.
func (ns *Networks) adoptPlugins() error {
	if ns.cfg.Plugins == nil {
		return nil
	}

	adopt := func(n *catalog.Network, endpoints ...string) {
		if d := ns.plugin(n); d != nil {
			var ids []netdriver.EndpointID
			for _, id := range endpoints {
				ids = append(ids, netdriver.EndpointID(id))
			}
			d.Adopt(netdriver.NetworkID(n.ID), ids...)
		}
	}
	for _, n := range ns.cfg.Catalog.Local() {
		adopt(n)
	}

	for _, c := range ns.cfg.Containers.All() {
		for _, ep := range c.Status().Endpoints {
			adopt(&catalog.Network{ID: ep.NetworkID, Driver: ep.Driver}, ep.ID)
		}
	}

	return state.Each(ns.cfg.State, state.PendingDeletes, func(d pendingDelete) {
		if ns.pending.list == nil {
			ns.pending.list = map[string]pendingDelete{}
		}
		ns.pending.list[d.ID] = d
		switch {
		case d.Pool != "":
		case d.Endpoint != "":
			adopt(d.network(), d.Endpoint)
		default:
			adopt(d.network())
		}
	})
}

// RunPlugins retries pending deletes, and keeps plugins informed of the cluster's members, until ctx ends.
func (ns *Networks) RunPlugins(ctx context.Context) {
	if ns.cfg.Plugins == nil {
		return
	}

	tick := time.NewTicker(retryEvery)
	defer tick.Stop()

	for {
		ns.retryDeletes(ctx, func(pendingDelete) bool { return true })
		ns.announceNodes(ctx)
		select {
		case <-tick.C:
		case <-ns.pluginWake:
		case <-ctx.Done():
			return
		}
	}
}

// retryDeletes retries the pending deletes that which selects. The error lists those that remain.
func (ns *Networks) retryDeletes(ctx context.Context, which func(pendingDelete) bool) error {
	missing := map[string]error{} // by queue
	for _, d := range ns.pending.all() {
		if !which(d) || missing[d.queue()] != nil {
			continue
		}

		if err := ns.retryDelete(ctx, d); err != nil {
			ns.pending.failed(d.ID, err)
			missing[d.queue()] = fmt.Errorf("plugin %s still has %s: %w", d.Plugin, d.describe(), err)
			ns.cfg.Log.Debug("a pending delete failed again", "plugin", d.Plugin, "object", d.describe(), "err", err)
			continue
		}

		ns.cfg.Log.Info("a pending delete succeeded", "plugin", d.Plugin, "object", d.describe())
		if err := ns.dropDelete(d.ID); err != nil {
			ns.cfg.Log.Error("remove a pending delete", "plugin", d.Plugin, "err", err)
		}
	}
	return errors.Join(slices.Collect(maps.Values(missing))...)
}

func (ns *Networks) dropDelete(id string) error {
	ns.pending.mu.Lock()
	delete(ns.pending.list, id)
	ns.pending.mu.Unlock()
	return ns.cfg.State.Delete(state.PendingDeletes, id)
}

// Disown forgets what plugins hold for this host, and tells them nothing. On a copy of a host, all of that is the original's.
func (ns *Networks) Disown() (err error) {
	if books, ok := ns.drivers[netdriver.TypeCNI].(bookkeeper); ok {
		err = books.Disown()
	}
	for _, d := range ns.pending.all() {
		err = errors.Join(err, ns.dropDelete(d.ID))
	}
	return err
}

func (ns *Networks) retryDelete(ctx context.Context, d pendingDelete) error {
	if !d.cni() {
		if err := ns.cfg.Plugins.Present(d.Plugin); err != nil {
			return err
		}
	}

	if d.Pool != "" {
		a := ns.cfg.Plugins.Allocator(d.Plugin)
		if d.Address.IsValid() {
			return a.ReleaseAddress(ctx, d.Pool, d.Address)
		}
		return a.ReleasePool(ctx, d.Pool)
	}

	n := d.network()
	dr := ns.Driver(n)
	if d.Endpoint != "" {
		if err := dr.Leave(ctx, n.ForDriver(), netdriver.Endpoint{ID: netdriver.EndpointID(d.Endpoint)}); err != nil {
			return err
		}
		ns.mu.Lock()
		last := ns.detach(n, d.Endpoint)
		ns.mu.Unlock()
		if last {
			ns.pluginRemove(ctx, dr, n)
		}
		return nil
	}
	return dr.Remove(ctx, n.ForDriver())
}

// announceNodes sends the live hosts to the plugins that connect hosts.
func (ns *Networks) announceNodes(ctx context.Context) {
	if !ns.cfg.Cluster.Clustered() {
		return
	}

	self := ns.cfg.Cluster.Self().ID
	var nodes []remote.Node
	for _, m := range cluster.Hosts(ns.cfg.Cluster.Members()) {
		if m.Alive() && m.Addr.IsValid() {
			nodes = append(nodes, remote.Node{Addr: m.Addr.Addr(), Self: m.ID == self})
		}
	}

	for _, d := range ns.cfg.Plugins.Drivers() {
		if ns.cfg.Plugins.Present(d.Type()) != nil {
			continue
		}
		if err := d.SetNodes(ctx, nodes); err != nil {
			ns.cfg.Log.Debug("cannot send the members to a plugin, will retry", "plugin", d.Type(), "err", err)
		}
	}
}

// Warnings lists the pending deletes for docker info.
func (ns *Networks) Warnings() (out []string) {
	for _, d := range ns.pending.all() {
		line := fmt.Sprintf("WARNING: plugin %s missed a delete, which is repeated until it answers: %s", d.Plugin, d.describe())
		if d.why != nil {
			line += fmt.Sprintf(" (%v)", d.why)
		}
		out = append(out, line)
	}
	return out
}

// pluginsOf returns the names of the plugins that a network uses.
func (ns *Networks) pluginsOf(n *catalog.Network) []string {
	var out []string
	if ns.plugin(n) != nil {
		out = append(out, n.Driver)
	}
	if n.IPAM != "" && n.IPAM != n.Driver {
		out = append(out, n.IPAM)
	}
	return out
}

// MembersChanged has RunPlugins inform the plugins now.
func (ns *Networks) MembersChanged() { ns.pluginWake.Send() }
