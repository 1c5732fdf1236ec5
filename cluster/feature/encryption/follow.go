package encryption

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/store"
)

// Containers' traffic between hosts is encrypted by a WireGuard tunnel. The cluster's settings have a phase: Off,
// Preparing (hosts bring their tunnels up, but still send in clear) or On. They also have a generation, which each key
// rotation raises. A host whose key is of a lower generation replaces the key.

// Follow applies the cluster's encryption settings to this host's key and tunnel, and then updates its node record.
func (k *Reconciler) Follow(ctx context.Context) error {
	select {
	case k.turn <- struct{}{}:
		defer func() { <-k.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}

	st, tunnel := k.cfg.Host.State(), k.device()
	// Do nothing on a machine that may be a clone of the member, or before the daemon has supplied its tunnel. A
	// witness runs no containers, and never has a tunnel.
	if !st.Clustered || st.Leaving || st.Standing != machine.Host || tunnel == nil && !st.Self.Witness {
		return nil
	}

	recorded, err := k.recorded(ctx)
	if err != nil || !recorded && st.Self.Tunnel.Encrypted { // a host that already encrypts can wait for its record
		return err
	}

	set, _, found, err := read(ctx, k.cfg.Store, false)
	if err != nil {
		return err
	}

	// Encryption is never switched off. If a manager or this host encrypts, the phase is On whatever the store says.
	set = set.given(k.nodes())
	if st.Self.Tunnel.Encrypted {
		set.Phase = On
	}

	if !found {
		if set.Phase == Off {
			return nil
		}
		set.MTU = st.PathMTU // keep the saved MTU: the local store may only be refilling
	}

	if tunnel != nil && found {
		if dropped := k.dropUndoneKeys(st.Epoch, set.Generation); dropped {
			tunnel.ApplyKeys(ctx)
		}
	}

	if tunnel != nil && recorded && k.cfg.Host.Listening() { // a new key must be announced
		if err := k.followKey(ctx, tunnel, set); err != nil {
			return err
		}
	}

	if err := k.followPhase(ctx, tunnel, set); err != nil {
		return err
	}

	return k.publish(ctx)
}

// recorded reports whether this host's copy of the store has its record. Until then an init or a join may still be undone.
func (k *Reconciler) recorded(ctx context.Context) (bool, error) {
	_, found, err := store.Get(ctx, k.cfg.Store, node.Key(k.cfg.Host.State().Self.ID), false)

	return found, err
}

// dropUndoneKeys forgets the keys that were announced in an earlier epoch, for a rotation that the store no longer has.
// A restored host makes its key for the backup's generation, so its record would never supersede the key that its lost
// machine announced. A host that still uses such a key is unreachable until it rejoins and publishes the key.
//
// Keys that were announced in the current epoch stay, because the local store may only lag behind their rotation.
func (k *Reconciler) dropUndoneKeys(epoch string, generation uint64) (dropped bool) {
	k.mu.Lock()
	defer k.mu.Unlock()

	for id, key := range k.told {
		if key.epoch != epoch && key.Generation > generation {
			delete(k.told, id)
			dropped = true
		}
	}

	return dropped
}

// followKey makes this host's first key, or replaces an old one when it is this host's turn.
func (k *Reconciler) followKey(ctx context.Context, tunnel Tunnel, set Settings) error {
	st := k.cfg.Host.State()
	first := set.Phase != Off && !hasKey(st)
	if !first && (set.Phase != On || st.Self.Tunnel.Generation >= set.Generation || !k.hasTurn(ctx, set.Generation)) {
		return nil
	}

	// WireGuard repeats a handshake only after five seconds, and two that cross both fail. So the side that installs
	// the key last must begin the handshake. A first key is sent to the others before it is applied here, and this host
	// begins. A later key is applied here first, and the others begin.
	seed, public := newKey(st.Self.ID, set.Generation)
	if first {
		k.tell(ctx, public)
	}

	if err := k.change(st.Self.ID, func(st *statedir.State) { st.TunnelKey, st.Self.Tunnel.TunnelKey = seed, public }); err != nil {
		return err
	}

	tunnel.ApplyKeys(ctx)
	if !first {
		k.tell(ctx, public)
		k.cfg.Log.Info("replaced this host's tunnel key", "generation", set.Generation)
	}

	return nil
}

// followPhase saves the phase, the MTU and the rule for plain text in this host's state, and applies them to the tunnel.
func (k *Reconciler) followPhase(ctx context.Context, tunnel Tunnel, set Settings) error {
	userspace := tunnel != nil && tunnel.Report().Userspace
	follow := func(st *statedir.State) {
		st.PathMTU, st.Self.Tunnel.Encrypted, st.Self.Tunnel.Userspace = set.MTU, set.Phase == On, userspace
		st.PrivateOnly = set.Plain == PlainPrivate
		if set.Phase == Off {
			st.TunnelKey, st.Self.Tunnel = nil, node.Tunnel{}
		}
	}

	was := k.cfg.Host.State()
	now := was
	follow(&now)
	if now.PathMTU == was.PathMTU && now.PrivateOnly == was.PrivateOnly && reflect.DeepEqual(now.Self.Tunnel, was.Self.Tunnel) {
		return nil
	}

	// Users rely on the Encrypted flag, so move the traffic into the tunnel before saving the flag.
	if tunnel != nil && now.Self.Tunnel.Encrypted && !was.Self.Tunnel.Encrypted {
		k.mu.Lock()
		k.switched = was.Self.ID // makes Keys report encryption to tunnel.Apply
		k.mu.Unlock()

		// Ignore the error: a network that fails has lost its unencrypted path anyway, and the flag must be saved so
		// that the host encrypts after a reboot.
		_ = tunnel.Apply(ctx)
		k.cfg.Log.Info("this host encrypts from now on")
	}

	if err := k.change(was.Self.ID, follow); err != nil || tunnel == nil {
		return err
	}

	return tunnel.Apply(ctx)
}

// change saves a change, unless this host has left the cluster meanwhile.
func (k *Reconciler) change(self node.ID, change func(*statedir.State)) error {
	err := k.cfg.Host.ChangeState(func(st *statedir.State) {
		if st.Clustered && st.Self.ID == self {
			change(st)
		}
	})
	if err != nil {
		return fmt.Errorf("save this host's tunnel: %w", err)
	}

	return nil
}

// publish updates this host's node record in the store if its Tunnel differs from the local one. That can also happen
// when `cluster recover` or a restore has brought back an older record.
func (k *Reconciler) publish(ctx context.Context) error {
	self := k.cfg.Host.State().Self

	var record node.Node
	if _, err := store.GetJSON(ctx, k.cfg.Store, node.Key(self.ID), false, &record); err != nil {
		return err
	}

	if record.ID == "" || reflect.DeepEqual(record.Tunnel, self.Tunnel) {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	return node.Update(ctx, k.cfg.Store, func() node.Node { return k.cfg.Host.State().Self })
}

// hasTurn reports whether this host may replace its key now. Its calls also open the connections to the other hosts in
// advance, because traffic stalls from the change of key until those hosts are told.
func (k *Reconciler) hasTurn(ctx context.Context, generation uint64) bool {
	away := k.away(ctx) // the hosts that are up, but whose daemons would miss the new key

	return k.queue.due(k.ahead(generation), len(away) > 0)
}

// ahead counts the hosts that replace their keys before this one: two that do so at once would find each other only after five
// seconds.
func (k *Reconciler) ahead(generation uint64) (count int) {
	self := k.cfg.Host.State().Self.ID
	for _, n := range hosts(k.nodes()) {
		if n.ID < self && k.cfg.Host.Alive(n.ID) && n.Tunnel.Generation < generation {
			count++
		}
	}

	k.mu.Lock()
	defer k.mu.Unlock()

	if time.Since(k.heard) < keySettleTime {
		count++
	}

	return count
}

// keySettleTime is the wait after another host has announced a key. An earlier change of key would drop the packets
// that still wait for the handshakes.
const keySettleTime = 2 * time.Second

// maxTurnWait is how long a host waits for a stopped daemon, and in a queue that does not move. No member may keep the
// others from replacing their keys.
const maxTurnWait = time.Minute

// queue tracks this host's position in a key rotation, in which the hosts replace their keys one at a time.
type queue struct {
	ahead int
	// began is when this host started to wait, and moved when the queue last advanced or was held for a daemon.
	began, moved time.Time
}

// due reports whether it is this host's turn. ahead is the number of hosts that go first, and away means that some
// host's daemon does not answer. All hosts wait for that daemon during the same maxTurnWait. That time does not count
// as a stalled queue, so the hosts keep their order afterwards.
func (q *queue) due(ahead int, away bool) bool {
	now := time.Now()
	if q.began.IsZero() {
		*q = queue{ahead: ahead, began: now, moved: now}
	}

	held := away && now.Sub(q.began) < maxTurnWait
	if held || ahead < q.ahead {
		q.ahead, q.moved = ahead, now
	}

	if held || ahead > 0 && now.Sub(q.moved) < maxTurnWait {
		return false
	}

	*q = queue{}

	return true
}

// hosts returns the nodes that run containers, by name.
func hosts(nodes map[node.ID]node.Node) []node.Node {
	list := slices.DeleteFunc(slices.Collect(maps.Values(nodes)), func(n node.Node) bool { return n.Witness })
	slices.SortFunc(list, func(a, b node.Node) int { return cmp.Compare(a.Name, b.Name) })

	return list
}
