// Package departures tells this host's containers that a peer, another container on one of their networks, is gone. It
// does so by aborting their TCP connections with the peer. A peer is gone once it has ended or been replaced, or its
// host has been silent for the cluster's failover delay. Silence is not enough for a replica that nothing can replace. The
// package goes by the endpoint records, which each host publishes about its own containers, so it needs no leader.
// If another container has the peer's address by then, that container's kernel decides which connections end. peers.go has the rules.
package departures

import (
	"context"
	"encoding/json"
	"errors"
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
	Abort(sandbox string, peers []tcpabort.Peer, areVacant func() bool) ([]tcpabort.Connection, error)
	Probe(sandbox string, addresses []netip.Addr) error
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
	// holdInterval is how often a network is observed while connections are held. A hold depends on the members' states, which
	// may change without any record.
	holdInterval = 2 * time.Second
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
func (w *Watcher) Changed(networks []string) {
	w.markChanged(networks)
	w.wake.Send()
}

func (w *Watcher) markChanged(networks []string) {
	w.mu.Lock()
	defer w.mu.Unlock()

	for _, id := range networks {
		w.changed[id] = earliest(w.changed[id], time.Now())
	}
}

// holding returns the networks on which the connections with some peer are held.
func (w *Watcher) holding() (networks []string) {
	for id, all := range w.networks {
		if slices.ContainsFunc(slices.Collect(maps.Values(all)), func(p *peer) bool { return p.Hold.keepsAny() }) {
			networks = append(networks, id)
		}
	}
	return networks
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
			w.markChanged(w.holding())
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

// sandbox is the network namespace of a local container.
type sandbox struct {
	path      string
	serviceID string // empty unless the container is a replica
}

// sandboxes returns the local sandboxes on each of the cluster's networks. It leaves out the edge network,
// which connects the HTTP proxy to the replicas, because the proxy handles its own connections.
func (w *Watcher) sandboxes() map[string][]sandbox {
	found := map[string][]sandbox{}
	for _, c := range w.cfg.Containers.All() {
		spec, status := c.Spec(), c.Status()
		serviceID, _ := object.ServiceOf(&spec)
		for _, ep := range status.Endpoints {
			if ep.OnCluster() && !ep.Edge {
				found[ep.NetworkID] = append(found[ep.NetworkID], sandbox{status.SandboxPath, serviceID})
			}
		}
	}
	return found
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
	self := w.cfg.Cluster.Self().ID
	hostsDown := 0
	for _, m := range w.cfg.Cluster.Members() {
		isUp[m.ID] = m.Alive()
		if m.ID != self && !m.State.HostUp() {
			hostsDown++
		}
	}
	isUp[self] = true
	hearsMajority := 2*hostsDown < len(isUp)

	for id, at := range changed {
		if w.networks[id] == nil {
			w.networks[id] = peers{}
		}
		isIrreplaceable := w.irreplaceableOn(id)
		runsIrreplaceable := slices.ContainsFunc(sandboxes[id], func(sb sandbox) bool { return isIrreplaceable(sb.serviceID) })
		w.networks[id].observe(observation{
			records:       w.cfg.Records.Records(id),
			changed:       at,
			failoverDelay: settings.FailoverDelay(),
			isUp:          isUp,
			mayBeCutOff:   runsIrreplaceable && !hearsMajority,

			isIrreplaceable: isIrreplaceable,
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
			w.abort(networkID, sandboxes[networkID], due, w.irreplaceableOn(networkID), now)
		}
		// Forget a peer once its connections are aborted and it has no record any more.
		maps.DeleteFunc(all, func(_ string, p *peer) bool { return p.isFinished() && p.Deleted })

		var inherited []netip.Addr
		for _, p := range all {
			if isDue(p.NotifyAt, now) {
				if p.IsSuccessor {
					inherited = append(inherited, p.Addresses...)
				}
				w.notify(p)
			}
			next = earliest(next, earliest(p.AbortAt, p.NotifyAt))
		}
		if len(inherited) > 0 {
			w.probe(sandboxes[networkID], inherited)
		}
	}

	if len(w.holding()) > 0 {
		next = earliest(next, now.Add(holdInterval))
	}
	if soonest := time.Now().Add(batchInterval); isDue(next, soonest) {
		return soonest
	}
	return next
}

// abort aborts the connections of the sandboxes with the peers in due, and records the outcome in each peer.
func (w *Watcher) abort(networkID string, sandboxes []sandbox, due []*peer, isIrreplaceable func(serviceID string) bool, now time.Time) {
	var all, unheld []tcpabort.Peer
	for _, p := range due {
		gone := p.Peer
		gone.OnlyIncoming = p.Hold.Outgoing
		all = append(all, gone)
		if !p.Hold.LocalIrreplaceable {
			unheld = append(unheld, gone)
		}
	}

	areVacant := func() bool { return w.areVacant(networkID, due) }
	isComplete := true
	for _, sb := range sandboxes {
		gone := all
		if len(unheld) < len(all) && isIrreplaceable(sb.serviceID) {
			gone = unheld
		}

		aborted, err := w.cfg.Sockets.Abort(sb.path, gone, areVacant)
		switch {
		case errors.Is(err, tcpabort.ErrAddressTaken): // the next observation hands the address over, or finds that the peer has returned
			isComplete = false
		case err != nil && !errdefs.IsNotFound(err): // the container may have just ended
			isComplete = false
			w.cfg.Log.Warn("cannot end connections to containers that are gone", "sandbox", sb.path, "err", err)
		case len(aborted) > 0:
			w.cfg.Log.Info("ended connections to containers that are gone", "sandbox", sb.path, "count", len(aborted))
		}
		for _, p := range due {
			p.noteAborted(sb.path, aborted)
		}
	}
	for _, p := range due {
		p.noteSearched(isComplete, now)
	}
}

// areVacant reports whether, by the latest records, no confirmed endpoint on a network has an address of the peers.
func (w *Watcher) areVacant(networkID string, gone []*peer) bool {
	for _, r := range w.cfg.Records.Records(networkID) {
		hasAddress := func(p *peer) bool {
			return slices.Contains(p.Addresses, r.Address) || slices.Contains(p.Addresses, r.Address6)
		}
		if isConfirmed(r) && slices.ContainsFunc(gone, hasAddress) {
			return false
		}
	}
	return true
}

// probe ends the sandboxes' connections with the containers that had some addresses before their present owners.
func (w *Watcher) probe(sandboxes []sandbox, addresses []netip.Addr) {
	for _, sb := range sandboxes {
		if err := w.cfg.Sockets.Probe(sb.path, addresses); err != nil && !errdefs.IsNotFound(err) { // the container may have just ended
			w.cfg.Log.Warn("cannot probe connections to containers that have been replaced", "sandbox", sb.path, "err", err)
		}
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
