package encryption

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
)

// Host is this host's state, and its view of the others.
type Host interface {
	State() statedir.State
	ChangeState(change func(*statedir.State)) error
	Known() map[node.ID]node.Node
	Alive(id node.ID) bool
	Listening() bool
	rpc.Sender
}

// Tunnel is the daemon's WireGuard device. A witness, which only votes and runs no containers, has none.
type Tunnel interface {
	// ApplyKeys puts Reconciler.Keys into effect at once.
	ApplyKeys(ctx context.Context)
	// Apply is like ApplyKeys, and also routes the containers' packets through the tunnel if Keys.Encrypted is set.
	Apply(ctx context.Context) error
	Report() Report
}

// Config is what a Reconciler is built from.
type Config struct {
	Host  Host
	Store store.Store
	Log   *slog.Logger

	Leads func() bool // reports whether this host is the cluster's leader
}

// Reconciler applies the cluster's encryption Settings to this host. On the leader it also advances their phase from
// Preparing to On, once all hosts reach each other through the tunnel. It is safe for concurrent use.
type Reconciler struct {
	cfg Config

	// turn is held for one round of following. It is a channel because testing/synctest does not advance time while a
	// goroutine waits for a mutex.
	turn  chan struct{}
	queue queue // this host's position in a key rotation; guarded by turn

	mu       sync.Mutex
	tunnel   Tunnel                   // nil until Start
	told     map[node.ID]announcedKey // announced keys that are not in the node records yet
	heard    time.Time                // when a member last announced a key
	rested   map[node.ID]time.Time    // when each member may announce keyBurst keys again
	switched node.ID                  // this host's ID once it encrypts, even before that is saved
	fault    string                   // why Follow fails
}

// announcedKey is a key that its owner has sent to this host directly.
type announcedKey struct {
	node.TunnelKey
	epoch string // this host's epoch at that time; each restore or takeover starts a new one
}

// New returns a Reconciler, which does nothing until Run.
func New(cfg Config) *Reconciler {
	return &Reconciler{cfg: cfg, turn: make(chan struct{}, 1), told: map[node.ID]announcedKey{}, rested: map[node.ID]time.Time{}}
}

// Start connects the daemon's tunnel, which may be nil.
func (k *Reconciler) Start(t Tunnel) {
	k.mu.Lock()
	defer k.mu.Unlock()

	k.tunnel = t
}

func (k *Reconciler) device() Tunnel {
	k.mu.Lock()
	defer k.mu.Unlock()

	return k.tunnel
}

// Keys is what this host's tunnel is made from.
type Keys struct {
	Encrypted bool // no packet may take the plain path, even while there is no tunnel
	Ready     bool // this host has a key, so the tunnel must be up
	Withheld  bool // this machine may be a clone of the member's disk, so no packet may take any path
	Private   Key
	Public    map[node.ID]Key // of the other members that have one
	MTU       int             // see Settings

	// PrivateOnly closes the plain path to and from public addresses. Commands refuse such an address, but a host also gets one from
	// DHCP or its daemon's settings, or brings it along from another partition.
	PrivateOnly bool
}

// Keys returns the tunnel's configuration. It needs neither the store nor other members, so a host encrypts from boot.
func (k *Reconciler) Keys() Keys {
	st := k.cfg.Host.State()
	if !st.Clustered {
		return Keys{}
	}

	k.mu.Lock()
	switched := k.switched == st.Self.ID
	k.mu.Unlock()

	keys := Keys{Encrypted: st.Self.Tunnel.Encrypted || switched, Withheld: st.Standing != machine.Host, MTU: st.PathMTU}
	keys.PrivateOnly = st.PrivateOnly && !keys.Encrypted
	if keys.Ready = hasKey(st) && !keys.Withheld; !keys.Ready {
		return keys
	}

	keys.Private, keys.Public = privateKey(st.TunnelKey), map[node.ID]Key{}
	for id, n := range k.nodes() {
		if key, ok := publicKey(id, n.Tunnel.TunnelKey); ok && id != st.Self.ID {
			keys.Public[id] = key
		}
	}

	return keys
}

// nodes returns the members, each with the newest key that this host has heard of.
func (k *Reconciler) nodes() map[node.ID]node.Node {
	nodes, self := k.cfg.Host.Known(), k.cfg.Host.State().Self
	nodes[self.ID] = self

	k.mu.Lock()
	defer k.mu.Unlock()

	for id, told := range k.told {
		n, member := nodes[id]
		// Forget an announced key once the node's record has a key from the same rotation (Generation) or a later one.
		if !member || n.Tunnel.Key != nil && n.Tunnel.Generation >= told.Generation {
			delete(k.told, id)
			continue
		}

		n.Tunnel.TunnelKey = told.TunnelKey
		nodes[id] = n
	}

	return nodes
}

// Update changes the settings. The hosts follow in the background; see Progress.
func (k *Reconciler) Update(ctx context.Context, c Change) error {
	_, err := store.Update(ctx, k.cfg.Store, func() (store.Txn, error) {
		set, unchanged, _, err := read(ctx, k.cfg.Store, true)
		if err == nil {
			set, err = set.with(c, k.nodes())
		}
		if err != nil {
			return store.Txn{}, err
		}
		return store.JSONTxn([]store.Cond{unchanged}, map[string]any{keyspace.Encryption: set})
	})
	return err
}

// Phase returns the cluster's phase by this host's knowledge. It is On only when every host has confirmed it.
func (k *Reconciler) Phase(ctx context.Context) Phase {
	set, _, _, _ := read(ctx, k.cfg.Store, false) // after an error, the nodes' records alone decide
	nodes := k.nodes()

	encrypted := 0
	all := hosts(nodes)
	for _, n := range all {
		if n.Tunnel.Encrypted {
			encrypted++
		}
	}

	switch {
	case encrypted > 0 && encrypted == len(all):
		return On
	case set.given(nodes).Phase != Off || k.cfg.Host.State().Self.Tunnel.Encrypted:
		return Preparing
	}

	return Off
}

// Run follows the settings until ctx ends.
func (k *Reconciler) Run(ctx context.Context) {
	changes, err := k.cfg.Store.Watch(ctx, keyspace.Encryption)
	if err != nil {
		k.cfg.Log.Warn("cannot watch the encryption settings; will read them every second", "err", err)
	}

	tick := time.NewTicker(time.Second)
	defer tick.Stop()

	for {
		select {
		case <-tick.C:
		case _, open := <-changes:
			if !open {
				changes = nil
			}
		case <-ctx.Done():
			return
		}

		err := k.Follow(ctx)
		k.noteFault(ctx, err)
		if err == nil && k.cfg.Leads() {
			if err := k.advance(ctx); err != nil {
				k.cfg.Log.Debug("cannot switch encryption on yet", "err", err)
			}
		}
	}
}

// noteFault saves the result of Follow for reports, and logs a new failure. It ignores conflicts and a missing leader.
func (k *Reconciler) noteFault(ctx context.Context, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()

	switch {
	case err == nil:
		k.fault = ""
	case ctx.Err() == nil && err.Error() != k.fault && !errdefs.IsUnavailable(err) && !errdefs.IsConflict(err):
		k.fault = err.Error()
		k.cfg.Log.Warn("cannot follow the encryption settings yet, will retry", "err", err)
	}
}
