package networks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/remote"
	"github.com/minictl/minictl/runtime/wait"
)

// pluginAtStart bounds how long a starting daemon waits for a plugin to restore one endpoint.
const pluginAtStart = 2 * time.Second

// retryEvery is how often pending deletes are retried.
const retryEvery = 5 * time.Second

// pendingDelete is a failed or postponed delete for a libnetwork or CNI plugin. The object to delete is the first of
// Address, Pool, Endpoint and Network that is set.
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

	why  error // the error of the last attempt; not stored
	turn int   // deletes with a lower turn are retried first
}

// cni reports whether the delete is for CNI plugins.
func (d *pendingDelete) cni() bool { return d.Plugin == netdriver.TypeCNI && d.Endpoint != "" }

// queue returns the key of a group of deletes. When one delete fails, the rest of its group waits for the next round.
// Deletes are grouped by plugin, or by network for CNI, where each network has its own plugins.
func (d *pendingDelete) queue() string {
	if d.cni() {
		return d.Network
	}
	return d.Plugin
}

// describe names the object to delete, for messages.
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

// network returns a partial network record that is sufficient for the driver's Leave and Remove.
func (d *pendingDelete) network() *catalog.Network {
	n := &catalog.Network{ID: d.Network, Name: d.NetworkName, Driver: d.Plugin, Scope: catalog.ScopeLocal}
	if d.Global {
		n.Scope = catalog.ScopeGlobal
	}
	return n
}

// pendingDeletes lists the deletes that must be retried. The list is stored, so it survives a daemon restart.
type pendingDeletes struct {
	log *slog.Logger
	db  *state.DB

	mu   sync.Mutex               // guards list
	list map[string]pendingDelete // by ID
}

// all returns the deletes in the order in which they are retried.
func (pd *pendingDeletes) all() []pendingDelete {
	pd.mu.Lock()
	defer pd.mu.Unlock()
	return slices.SortedFunc(maps.Values(pd.list), func(a, b pendingDelete) int {
		return cmp.Or(cmp.Compare(a.turn, b.turn), strings.Compare(a.describe(), b.describe()))
	})
}

// failed records a failed attempt. A CNI delete moves back in the order, because CNI plugins may refuse one endpoint
// permanently, which must not block the other endpoints.
func (pd *pendingDeletes) failed(id string, why error) {
	pd.mu.Lock()
	defer pd.mu.Unlock()
	if p, ok := pd.list[id]; ok {
		p.why = why
		if p.cni() {
			p.turn++
		}
		pd.list[id] = p
	}
}

// add records a delete that a plugin missed. It is retried until the plugin answers.
func (pd *pendingDeletes) add(d pendingDelete, why error) {
	d.ID, d.why = cmp.Or(d.Endpoint, state.NewID()), why // an endpoint is listed once
	pd.log.Warn("a plugin missed a delete, will retry", "plugin", d.Plugin, "object", d.describe(), "err", why)
	pd.mu.Lock()
	pd.list[d.ID] = d
	pd.mu.Unlock()
	if err := pd.db.Put(state.PendingDeletes, d.ID, d); err != nil {
		pd.log.Error("save a pending delete", "plugin", d.Plugin, "err", err)
	}
}

// remove drops a delete from the list and from the database.
func (pd *pendingDeletes) remove(id string) error {
	pd.mu.Lock()
	delete(pd.list, id)
	pd.mu.Unlock()
	return pd.db.Delete(state.PendingDeletes, id)
}

// restore lists a delete that is already stored. It takes no lock, so it may be called only while the daemon starts.
func (pd *pendingDeletes) restore(d pendingDelete) { pd.list[d.ID] = d }

// Plugins retries the deletes that plugins missed, sends plugins the cluster's members, and checks their health.
type Plugins struct {
	log        *slog.Logger
	db         *state.DB
	catalog    *catalog.Catalog
	containers *inventory.Inventory
	cluster    Cluster
	registry   *remote.Plugins // may be nil

	drivers     *Drivers
	pending     *pendingDeletes
	attachments *Attachments

	wake wait.Wakeup // starts the next round of Run early
}

// restore loads the stored pending deletes, and tells each plugin's driver which networks and endpoints already exist.
func (ps *Plugins) restore() error {
	if ps.registry == nil {
		return nil
	}

	adopt := func(n *catalog.Network, endpoints ...string) {
		if d := ps.drivers.plugin(n); d != nil {
			var ids []netdriver.EndpointID
			for _, id := range endpoints {
				ids = append(ids, netdriver.EndpointID(id))
			}
			d.Adopt(netdriver.NetworkID(n.ID), ids...)
		}
	}
	for _, n := range ps.catalog.Local() {
		adopt(n)
	}

	for _, c := range ps.containers.All() {
		for _, ep := range c.Status().Endpoints {
			adopt(&catalog.Network{ID: ep.NetworkID, Driver: ep.Driver}, ep.ID)
		}
	}

	return state.Each(ps.db, state.PendingDeletes, func(d pendingDelete) {
		ps.pending.restore(d)
		switch {
		case d.Pool != "":
		case d.Endpoint != "":
			adopt(d.network(), d.Endpoint)
		default:
			adopt(d.network())
		}
	})
}

// Run retries pending deletes, and keeps plugins informed of the cluster's members, until ctx ends.
func (ps *Plugins) Run(ctx context.Context) {
	if ps.registry == nil {
		return
	}

	tick := time.NewTicker(retryEvery)
	defer tick.Stop()

	for {
		ps.retryDeletes(ctx, func(pendingDelete) bool { return true })
		ps.announceNodes(ctx)
		select {
		case <-tick.C:
		case <-ps.wake:
		case <-ctx.Done():
			return
		}
	}
}

// retryDeletes retries each pending delete for which the filter returns true. It returns the first failure of each
// queue.
func (ps *Plugins) retryDeletes(ctx context.Context, which func(pendingDelete) bool) error {
	missing := map[string]error{} // by queue
	for _, d := range ps.pending.all() {
		if !which(d) || missing[d.queue()] != nil {
			continue
		}

		if err := ps.retryDelete(ctx, d); err != nil {
			ps.pending.failed(d.ID, err)
			missing[d.queue()] = fmt.Errorf("plugin %s still has %s: %w", d.Plugin, d.describe(), err)
			ps.log.Debug("a pending delete failed again", "plugin", d.Plugin, "object", d.describe(), "err", err)
			continue
		}

		ps.log.Info("a pending delete succeeded", "plugin", d.Plugin, "object", d.describe())
		if err := ps.pending.remove(d.ID); err != nil {
			ps.log.Error("remove a pending delete", "plugin", d.Plugin, "err", err)
		}
	}
	return errors.Join(slices.Collect(maps.Values(missing))...)
}

// Disown forgets this host's CNI endpoints and pending deletes without calling any plugin. It is for a cloned host,
// where these objects belong to the original host.
func (ps *Plugins) Disown() (err error) {
	if books, ok := ps.drivers.builtin[netdriver.TypeCNI].(bookkeeper); ok {
		err = books.Disown()
	}
	for _, d := range ps.pending.all() {
		err = errors.Join(err, ps.pending.remove(d.ID))
	}
	return err
}

// retryDelete sends one pending delete to its plugin.
func (ps *Plugins) retryDelete(ctx context.Context, d pendingDelete) error {
	if !d.cni() {
		if err := ps.registry.Present(d.Plugin); err != nil {
			return err
		}
	}

	if d.Pool != "" {
		a := ps.registry.Allocator(d.Plugin)
		if d.Address.IsValid() {
			return a.ReleaseAddress(ctx, d.Pool, d.Address)
		}
		return a.ReleasePool(ctx, d.Pool)
	}

	n := d.network()
	dr := ps.drivers.Driver(n)
	if d.Endpoint != "" {
		if err := dr.Leave(ctx, n.ForDriver(), netdriver.Endpoint{ID: netdriver.EndpointID(d.Endpoint)}); err != nil {
			return err
		}
		ps.attachments.finishPluginLeave(ctx, dr, n, d.Endpoint)
		return nil
	}
	return dr.Remove(ctx, n.ForDriver())
}

// announceNodes sends the addresses of the live hosts to the plugins of multi-host networks.
func (ps *Plugins) announceNodes(ctx context.Context) {
	if !ps.cluster.Clustered() {
		return
	}

	self := ps.cluster.Self().ID
	var nodes []remote.Node
	for _, m := range cluster.Hosts(ps.cluster.Members()) {
		if m.Alive() && m.Addr.IsValid() {
			nodes = append(nodes, remote.Node{Addr: m.Addr.Addr(), Self: m.ID == self})
		}
	}

	for _, d := range ps.registry.Drivers() {
		if ps.registry.Present(d.Type()) != nil {
			continue
		}
		if err := d.SetNodes(ctx, nodes); err != nil {
			ps.log.Debug("cannot send the members to a plugin, will retry", "plugin", d.Type(), "err", err)
		}
	}
}

// PendingWarnings lists the pending deletes for docker info.
func (ps *Plugins) PendingWarnings() (out []string) {
	for _, d := range ps.pending.all() {
		line := fmt.Sprintf("WARNING: plugin %s missed a delete, which is repeated until it answers: %s", d.Plugin, d.describe())
		if d.why != nil {
			line += fmt.Sprintf(" (%v)", d.why)
		}
		out = append(out, line)
	}
	return out
}

// pluginsOf returns the names of the plugins that a network uses.
func (ds *Drivers) pluginsOf(n *catalog.Network) []string {
	var out []string
	if ds.plugin(n) != nil {
		out = append(out, n.Driver)
	}
	if n.IPAM != "" && n.IPAM != n.Driver {
		out = append(out, n.IPAM)
	}
	return out
}

// MembersChanged wakes Run, which sends the cluster's members to the plugins.
func (ps *Plugins) MembersChanged() { ps.wake.Send() }
