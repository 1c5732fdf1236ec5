// Package departures tells this host's containers that a peer, another container on one of their networks, is gone. It
// does so by aborting their TCP connections with the peer. A peer is gone once it has ended or been replaced, or its
// host has been silent for the cluster's failover delay. The package uses only the endpoint records, which each host
// publishes about its own containers, so it needs no leader. peers.go has the rules.
package departures

import (
	"context"
	"encoding/json"
	"log/slog"
	"maps"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/host/network/directory"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/netdriver/tcpabort"
	"github.com/minictl/minictl/runtime/wait"
)

// Cluster knows this host and the other members.
type Cluster interface {
	Self() cluster.Node
	Members() []cluster.Member
}

// Records holds the endpoint records of all hosts.
type Records interface {
	Records(network string) []cluster.Owned
	CaughtUp(ctx context.Context) error
}

// Sockets aborts TCP connections in a sandbox, a container's network namespace. tcpabort.Kernel implements it.
type Sockets interface {
	Abort(sandbox string, peers []tcpabort.Peer) ([]tcpabort.Connection, error)
	Notify(sandbox string, aborted []tcpabort.Connection) error
}

// Config holds the dependencies of a [Watcher].
type Config struct {
	Log        *slog.Logger
	Containers *inventory.Inventory
	Directory  *directory.Directory
	Cluster    Cluster
	Records    Records
	Store      store.Store
	Sockets    Sockets
	// File tells the next daemon which peers there were. A reboot must remove it.
	File string
}

const (
	// batchInterval is the least time between two searches of the sandboxes, and between two writes of the file.
	batchInterval = 500 * time.Millisecond
	// catchUpTimeout bounds a new daemon's wait for the other hosts' records.
	catchUpTimeout = 3 * time.Second
)

// Watcher follows the peers of this host's containers.
type Watcher struct {
	cfg      Config
	wake     wait.Wakeup
	networks map[string]peers // by ID; only Run uses it

	mu      sync.Mutex
	changed map[string]time.Time // by network ID, the first change that Run has not seen
}

// New returns a Watcher. Call Run to start it.
func New(cfg Config) *Watcher {
	return &Watcher{cfg: cfg, wake: wait.NewWakeup(), networks: map[string]peers{}, changed: map[string]time.Time{}}
}

// Changed reports that the records of some networks have changed. It does not block.
//
// The time of the call separates the connections to an address's former owner from those to its new owner. So call it
// before a new record takes effect on this host, or connections to the new container may be aborted.
func (w *Watcher) Changed(networks []string) {
	w.mu.Lock()
	defer w.mu.Unlock()

	for _, id := range networks {
		w.changed[id] = earliest(w.changed[id], time.Now())
	}
	w.wake.Send()
}

// Run aborts connections until ctx ends. It sleeps until a record changes, or an abort or notification is due.
func (w *Watcher) Run(ctx context.Context) {
	w.load()
	defer w.save()

	starting, cancel := context.WithTimeout(ctx, catchUpTimeout)
	_ = w.cfg.Records.CaughtUp(starting) // the peers of a host that does not answer get the failover delay
	cancel()
	w.Changed(slices.Collect(maps.Keys(w.sandboxes())))

	timer := time.NewTimer(0)
	defer timer.Stop()
	var next time.Time // when the timer fires
	for {
		select {
		case <-w.wake:
			w.observe(ctx)
			next = earliest(next, time.Now().Add(batchInterval))
		case <-timer.C:
			w.observe(ctx)
			next = w.act()
			w.save()
		case <-ctx.Done():
			return
		}
		if !next.IsZero() {
			timer.Reset(time.Until(next))
		}
	}
}

// sandboxes returns the paths of the local sandboxes on each of the cluster's networks. It leaves out the edge network,
// which connects the HTTP proxy to the replicas, because the proxy handles its own connections.
func (w *Watcher) sandboxes() map[string][]string {
	paths := map[string][]string{}
	for _, c := range w.cfg.Containers.All() {
		status := c.Status()
		for _, ep := range status.Endpoints {
			if ep.OnCluster() && !ep.Edge {
				paths[ep.NetworkID] = append(paths[ep.NetworkID], status.SandboxPath)
			}
		}
	}
	return paths
}

// observe reads the records of the networks that have changed.
func (w *Watcher) observe(ctx context.Context) {
	w.mu.Lock()
	changed := w.changed
	w.changed = map[string]time.Time{}
	w.mu.Unlock()

	sandboxes := w.sandboxes()
	maps.DeleteFunc(w.networks, func(id string, _ peers) bool { return sandboxes[id] == nil })
	maps.DeleteFunc(changed, func(id string, _ time.Time) bool { return sandboxes[id] == nil })
	if len(changed) == 0 {
		return
	}

	settings, _ := object.ReadSettings(ctx, w.cfg.Store, store.ReadLocal) // unreadable settings count as the defaults
	isUp := map[cluster.NodeID]bool{}
	for _, m := range w.cfg.Cluster.Members() {
		isUp[m.ID] = m.Alive()
	}
	isUp[w.cfg.Cluster.Self().ID] = true

	for id, at := range changed {
		if w.networks[id] == nil {
			w.networks[id] = peers{}
		}
		w.networks[id].observe(observation{
			records:       w.cfg.Records.Records(id),
			changed:       at,
			failoverDelay: settings.FailoverDelay(),
			isUp:          isUp,
			// The service addresses that load balancing may translate to the peer's own address.
			virtual: func(r cluster.Record) []netip.Addr {
				return w.cfg.Directory.Find(id, r.ServiceID()).LastingAddresses(r.Name)
			},
		})
	}
}

// act performs the aborts and notifications that are due. It returns when the next is due, or the zero time.
func (w *Watcher) act() (next time.Time) {
	now := time.Now()
	sandboxes := w.sandboxes()
	for networkID, all := range w.networks {
		due := slices.DeleteFunc(slices.Collect(maps.Values(all)), func(p *peer) bool { return !isDue(p.AbortAt, now) })
		if len(due) > 0 {
			w.abort(sandboxes[networkID], due, now)
		}
		// Forget a peer once its connections are aborted (Gone) and it has no record any more (Deleted).
		maps.DeleteFunc(all, func(_ string, p *peer) bool { return p.Gone && p.Deleted })

		for _, p := range all {
			if isDue(p.NotifyAt, now) {
				w.notify(p)
			}
			next = earliest(next, earliest(p.AbortAt, p.NotifyAt))
		}
	}

	if soonest := time.Now().Add(batchInterval); isDue(next, soonest) {
		return soonest
	}
	return next
}

// abort aborts the connections of the sandboxes with the peers in due, and records the outcome in each peer.
func (w *Watcher) abort(sandboxes []string, due []*peer, now time.Time) {
	var gone []tcpabort.Peer
	for _, p := range due {
		if p.Deleted {
			// The peer's address is free, and a new container may get it while Abort searches. Abort spares connections
			// that were active after Vacant. For a peer that still has its address, Vacant stays zero.
			p.Vacant = now
		}
		gone = append(gone, p.Peer)
	}

	isComplete := true
	for _, sandbox := range sandboxes {
		aborted, err := w.cfg.Sockets.Abort(sandbox, gone)
		if err != nil && !errdefs.IsNotFound(err) { // the container may have just ended
			isComplete = false
			w.cfg.Log.Warn("cannot end connections to containers that are gone", "sandbox", sandbox, "err", err)
		} else if len(aborted) > 0 {
			w.cfg.Log.Info("ended connections to containers that are gone", "sandbox", sandbox, "count", len(aborted))
		}
		for _, p := range due {
			p.noteAborted(sandbox, aborted)
		}
	}
	for _, p := range due {
		p.noteSearched(isComplete, now)
	}
}

// notify tells a peer which of its connections have been aborted here. It is for a peer that was taken to be gone, but
// whose host has come back with the container still running.
func (w *Watcher) notify(p *peer) {
	for sandbox, aborted := range p.Aborted {
		if err := w.cfg.Sockets.Notify(sandbox, aborted); err != nil {
			w.cfg.Log.Debug("cannot tell a container of its aborted connections", "sandbox", sandbox, "err", err)
		}
	}
	p.noteNotified(time.Now())
}

// load reads the file of the previous daemon. A missing or damaged file is ignored.
func (w *Watcher) load() {
	var networks map[string]peers
	if text, err := os.ReadFile(w.cfg.File); err == nil && json.Unmarshal(text, &networks) == nil {
		maps.Copy(w.networks, networks)
	}
	for _, all := range w.networks {
		for _, p := range all {
			p.Awaited = false // forget that its host was seen down: the failure detector has started over
		}
	}
}

// save does not flush the file, which is of no use after a power failure.
func (w *Watcher) save() {
	if len(w.networks) == 0 {
		_ = os.Remove(w.cfg.File) // there may be none
		return
	}

	text, _ := json.Marshal(w.networks) // addresses and times always encode
	err := os.WriteFile(w.cfg.File+".new", text, 0o600)
	if err == nil {
		err = os.Rename(w.cfg.File+".new", w.cfg.File)
	}
	if err != nil {
		w.cfg.Log.Warn("cannot save the peers of this host's containers", "err", err)
	}
}
