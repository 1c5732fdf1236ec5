package endpointsync

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/singleflight"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/records"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/network/rpc"
)

// Host is the local member.
type Host interface {
	rpc.Sender
	// Self returns this host's node record.
	Self() node.Node
	// Clustered reports whether this host is in a cluster that others can join.
	Clustered() bool
	// Known returns a copy of the node table.
	Known() map[node.ID]node.Node
	// Live returns the other members that are alive.
	Live() []node.Node
	// IsManager reports whether a node is a manager. Only managers are trusted to relay other hosts' records.
	IsManager(node.ID) bool
	// StateOf returns a member's state.
	StateOf(node.ID) node.State
	// IsAwaited reports whether a member is down, but the failover delay, for which its records stay in effect, has not
	// passed yet.
	IsAwaited(node.ID) bool
}

// Config configures a Replicator.
type Config struct {
	Dir         statedir.Dir
	Incarnation uint64 // the major part of the version of this host's records; grows with each start
	Rebooted    bool   // the endpoints that an earlier daemon has published no longer exist
	Log         *slog.Logger
}

// Handlers tell the daemon of changes. Each may be nil.
type Handlers struct {
	// OnRecords is called after remote records on these networks have changed, before the change is acknowledged.
	OnRecords func(ctx context.Context, networks []string) error
	// OnMembers is called after members came up or went down, and after NotifyMembers. Calls do not overlap.
	OnMembers func()
}

// Replicator holds the endpoint records of all hosts. A record has a container's names and addresses on one network.
// Its owner, the host that runs the container, sends it to all other members. A Replicator is safe for concurrent use.
type Replicator struct {
	cfg    Config
	host   Host
	log    *slog.Logger
	table  *table
	events *queue             // the work for Run
	lags   lags               // the members that have missed a change of this host's records
	probes probes             // the pending calls that test whether members respond
	asking singleflight.Group // deduplicates askOwner calls by owner and version

	handlers  atomic.Pointer[Handlers] // nil until Start
	ready     atomic.Bool              // the daemon has applied the records from before Start
	reporting sync.Mutex               // held during OnMembers
}

// New returns a Replicator with the records that this host has published since it booted.
func New(host Host, cfg Config) *Replicator {
	own, err := loadOwn(cfg)
	if err != nil {
		cfg.Log.Warn("own endpoint records lost; they return as they are published", "err", err)
	}

	return &Replicator{
		cfg:    cfg,
		host:   host,
		log:    cfg.Log,
		table:  newTable(records.New(string(host.Self().ID), cfg.Incarnation, own)),
		events: newQueue(),
	}
}

// Start sets the handlers and calls OnMembers, which must apply the records that have arrived so far. Until it returns,
// records are stored but not acknowledged.
func (r *Replicator) Start(h Handlers) {
	r.handlers.Store(&h)
	r.reportMembers()
	r.ready.Store(true)
}

// Owned is a record with its owner and tunnel endpoint.
type Owned struct {
	records.Record
	Owner node.ID
	VTEP  netip.Addr // the owner's address for VXLAN packets; invalid in a cluster of one
	Alive bool       // false once the owner is node.Down and no longer awaited

	// Awaited is set if the owner is down, but may only have stalled, and after its return until it has confirmed its
	// records. The endpoint is then a last resort.
	Awaited bool
	// Unattended is set if the owner's host answers without its daemon, which therefore cannot confirm the record.
	Unattended bool

	// Worker is set if the owner is a worker. This package does not verify a worker's claims about its own endpoints.
	Worker bool
}

// Records returns a network's endpoints on all hosts, sorted by address. It omits records of non-members, which a
// member may have relayed before it learned of the removal.
func (r *Replicator) Records(network string) []Owned {
	list, unconfirmed := r.table.network(network)
	nodes, self := r.host.Known(), r.host.Self()
	nodes[self.ID] = self

	up := make(map[node.ID]bool, len(nodes))
	awaited := map[node.ID]bool{}
	unattended := map[node.ID]bool{}
	for id := range nodes {
		state := r.host.StateOf(id)
		up[id] = state.HostUp()
		unattended[id] = state == node.DaemonDown
		if !up[id] {
			awaited[id] = r.host.IsAwaited(id)
			up[id] = awaited[id] || r.host.StateOf(id).HostUp() // the host may have come back since the first check
		}
		if up[id] && unconfirmed[id] {
			awaited[id] = true
		}
	}

	out := make([]Owned, 0, len(list))
	for _, rec := range list {
		if n, ok := nodes[node.ID(rec.Owner)]; ok {
			out = append(out, Owned{
				Record: rec.Record, Owner: n.ID, VTEP: n.DataPath, Worker: n.IsWorker(),
				Alive: up[n.ID], Awaited: awaited[n.ID], Unattended: unattended[n.ID],
			})
		}
	}
	return out
}

// WorkerNetworks returns the networks on which other hosts that are workers have records, sorted.
func (r *Replicator) WorkerNetworks() []string {
	var out []string
	self := r.host.Self().ID
	for id, n := range r.host.Known() {
		if id != self && n.IsWorker() {
			out = append(out, r.table.networks(id)...)
		}
	}

	slices.Sort(out)
	return slices.Compact(out)
}

// Own returns the records that this host has published.
func (r *Replicator) Own() []records.Record {
	u, _ := r.table.full(string(r.host.Self().ID))
	return u.Put
}

// Count returns the number of a member's records.
func (r *Replicator) Count(id node.ID) int { return r.table.count(id) }

// CaughtUp waits until every other member has sent its current records or is known to be gone. Before that, a daemon
// that has just started cannot know which names exist.
func (r *Replicator) CaughtUp(ctx context.Context) error {
	for {
		waits, news := r.table.unsynced(r.host.Known(), r.host.Self().ID)
		if len(waits) == 0 {
			return nil
		}
		select {
		case <-news:
		case <-ctx.Done():
			return fmt.Errorf("wait for the records of %d members: %w", len(waits), ctx.Err())
		}
	}
}

// NodesChanged adapts the records to a change of the node table from old to next.
func (r *Replicator) NodesChanged(ctx context.Context, old, next map[node.ID]node.Node) {
	r.NotifyChanged(ctx, r.table.nodesChanged(old, next))
	r.NotifyMembers()
}

// DropRemote forgets the other hosts' records without notifying the daemon.
func (r *Replicator) DropRemote() { r.table.dropRemote() }

// Reset forgets all records because this host has a new identity. It returns the networks that had remote records, to
// be passed to NotifyChanged once the daemon can act on them.
func (r *Replicator) Reset(incarnation uint64) []string {
	r.lags.forget()
	return r.table.restart(string(r.host.Self().ID), incarnation)
}

// NotifyChanged notifies the daemon that the records of these networks have changed.
func (r *Replicator) NotifyChanged(ctx context.Context, networks []string) error {
	h := r.handlers.Load()
	if len(networks) == 0 || h == nil || h.OnRecords == nil {
		return nil
	}
	err := h.OnRecords(ctx, networks)
	if err != nil {
		r.log.Warn("could not apply other hosts' endpoints", "networks", networks, "err", err)
	}
	return err
}
