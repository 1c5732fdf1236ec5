package gossip

import (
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

	"github.com/containerd/errdefs"
	"github.com/hashicorp/memberlist"
	"golang.org/x/sync/singleflight"
)

// Peer is another member and where to find it.
type Peer struct {
	ID   string
	Addr netip.AddrPort
}

// Layer is the user of the gossip. Its methods must not block, because memberlist calls most of them with its locks
// held.
type Layer interface {
	// Changed is called after the result of Listed has changed.
	Changed()
	// Answered is called after an exchange of state, in which the Network has authenticated the member.
	Answered(id string)
	// Alive reports whether a member counts as alive, listed or not.
	Alive(id string) bool
	// State returns the data to send in a push/pull exchange, and StateFrom receives the other member's.
	State() []byte
	StateFrom(b []byte)
	// Peers returns all expected members. Those that are not alive are retried indefinitely.
	Peers() []Peer
	// Expects reports whether Peers has a member.
	Expects(id string) bool
}

// Config describes a member.
type Config struct {
	ID       string
	Addr     netip.AddrPort // to advertise
	Meta     Meta           // the cluster and epoch (generation of its store), which all members must share
	Protocol int            // of this release, which all members must share too
	Keys     [][]byte       // AES keys; the first one encrypts, all decrypt
	Network  Network
	Layer    Layer
	Log      *slog.Logger
}

// Timings. Members probe each other in a random order, so a dead host misses a probe after about one interval, and
// rarely after more than four. It is suspected one interval later, and dead after suspicionMult more (times log10 n above
// 10 members): usually 3.5 s in all with few members, and 5 s with 50.
const (
	probeInterval = 500 * time.Millisecond
	probeTimeout  = 250 * time.Millisecond
	suspicionMult = 4
	pushPull      = 20 * time.Second
)

// StreamTimeout bounds an exchange of state.
const StreamTimeout = 2 * time.Second

// Updates go to gossipNodes members every gossipInterval. With fifty members memberlist retransmits each update 8
// times, so two rounds reach everyone. A round wakes every host even when there is nothing to send.
const (
	gossipInterval = 200 * time.Millisecond
	gossipNodes    = 8
)

// Gossip is one running member.
type Gossip struct {
	cfg     Config
	list    *memberlist.Memberlist
	keyring *memberlist.Keyring
	life    context.Context // ends with Stop
	cancel  context.CancelFunc
	wg      sync.WaitGroup
	meta    []byte
	echoes  echoes // the round trips of recent probes, by member

	exchanges singleflight.Group // by peer and address

	mu      sync.Mutex
	stopped bool                      // suppresses further member events
	listed  map[string]netip.AddrPort // alive according to memberlist
}

// Start begins to listen and to look for the peers. Stop ends it.
func Start(cfg Config) (*Gossip, error) {
	if len(cfg.Keys) == 0 {
		return nil, fmt.Errorf("start gossip: no key: %w", errdefs.ErrInvalidArgument)
	}

	keyring, err := memberlist.NewKeyring(cfg.Keys, cfg.Keys[0])
	if err != nil {
		return nil, fmt.Errorf("start gossip: %w", err)
	}

	meta, err := cfg.Meta.encode()
	if err != nil {
		return nil, fmt.Errorf("start gossip: %w", err)
	}

	g := &Gossip{cfg: cfg, keyring: keyring, meta: meta, listed: map[string]netip.AddrPort{}}
	g.life, g.cancel = context.WithCancel(context.Background())
	if g.list, err = memberlist.Create(g.listConfig()); err != nil {
		g.cancel()
		return nil, fmt.Errorf("start gossip: %w", err)
	}

	g.wg.Go(func() { g.retry(g.life) })
	return g, nil
}

func (g *Gossip) listConfig() *memberlist.Config {
	c := memberlist.DefaultLANConfig()
	c.Name = g.cfg.ID
	c.AdvertiseAddr, c.AdvertisePort = g.cfg.Addr.Addr().String(), int(g.cfg.Addr.Port())
	c.BindPort = int(g.cfg.Addr.Port())
	c.Keyring = g.keyring

	// The label is authenticated in every packet and stream, so those from another epoch or protocol are dropped unread.
	c.Label = fmt.Sprintf("%s/%s/%d", g.cfg.Meta.Cluster, g.cfg.Meta.Epoch, g.cfg.Protocol)
	// newFabric adapts the Network to memberlist. g.grace returns the extra time that a busy member gets to answer,
	// which is zero for up to ten members.
	c.Transport = newFabric(g.life, g.cfg.Network, g.cfg.Addr, c.Label, g.grace)
	c.Logger = newLogger(g.cfg.Log)
	c.ProbeInterval, c.ProbeTimeout = probeInterval, probeTimeout
	c.SuspicionMult, c.SuspicionMaxTimeoutMult = suspicionMult, 1
	c.AwarenessMaxMultiplier = 2 // a busy host probes at no less than half speed, to detect failures within five seconds
	c.TCPTimeout = StreamTimeout
	c.PushPullInterval = pushPull
	c.GossipInterval, c.GossipNodes = gossipInterval, gossipNodes
	c.DeadNodeReclaimTime = time.Nanosecond // a dead member may come back with another address at once: the ID is its key
	c.RequireNodeNames = true
	c.EnableCompression = false // setting up the compressor costs more than all other work on a packet
	c.Ping = &g.echoes
	// echoes.missed records the lost UDP probe, and reports whether the member is too far away for a TCP ping to finish
	// in time. A large cluster never skips the TCP ping, because a busy member's round trips look like a distant
	// member's.
	c.DisableTcpPingsForNode = func(id string) bool { return g.echoes.missed(id) && g.grace() == 0 }
	d := delegate{g}
	c.Delegate, c.Events, c.Alive, c.Conflict = d, d, d, d
	return c
}

// Join exchanges state with the given peers, at once and in parallel. It returns how many answered, and the last error
// if none did.
func (g *Gossip) Join(ctx context.Context, peers []Peer) (int, error) {
	results := make(chan error, len(peers))
	g.mu.Lock()
	if g.stopped {
		g.mu.Unlock()
		return 0, fmt.Errorf("join gossip: it has stopped: %w", errdefs.ErrUnavailable)
	}

	for _, p := range peers {
		g.wg.Go(func() { results <- g.exchange(p) })
	}
	g.mu.Unlock()

	joined, last := 0, error(nil)
	for range peers {
		select {
		case err := <-results:
			if err != nil {
				last = err
			} else {
				joined++
			}
		case <-ctx.Done():
			return joined, fmt.Errorf("join gossip: %w", ctx.Err())
		}
	}

	if joined == 0 && last != nil {
		return 0, fmt.Errorf("join gossip: %w: %w", oneLine(last), errdefs.ErrUnavailable)
	}
	return joined, nil
}

// exchange exchanges state with a peer. Concurrent calls share one exchange, because on a joining host the retry loop
// contacts the same peers as the join.
func (g *Gossip) exchange(p Peer) error {
	to := p.ID + "/" + p.Addr.String()
	_, err, _ := g.exchanges.Do(to, func() (any, error) {
		_, err := g.list.Join([]string{to})
		if err == nil && g.life.Err() == nil {
			g.cfg.Layer.Answered(p.ID)
		}
		return nil, err
	})
	return err
}

// oneLine flattens memberlist's multi-line error into one line.
func oneLine(err error) error {
	var list interface{ WrappedErrors() []error }
	if !errors.As(err, &list) {
		return err
	}
	var all []string
	for _, e := range list.WrappedErrors() {
		all = append(all, e.Error())
	}
	return errors.New(strings.Join(all, "; "))
}

// Listed returns the other members that memberlist lists as alive, with the addresses that they advertise.
func (g *Gossip) Listed() map[string]netip.AddrPort {
	g.mu.Lock()
	defer g.mu.Unlock()
	return maps.Clone(g.listed)
}

// Address returns one entry of Listed.
func (g *Gossip) Address(id string) (addr netip.AddrPort, ok bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	addr, ok = g.listed[id]
	return addr, ok
}

// SetKeys changes the keyring: the first key encrypts from now on.
func (g *Gossip) SetKeys(keys [][]byte) error {
	if len(keys) == 0 {
		return fmt.Errorf("change gossip keys: none given: %w", errdefs.ErrInvalidArgument)
	}

	for _, k := range keys {
		if err := g.keyring.AddKey(k); err != nil {
			return fmt.Errorf("change gossip keys: %w", err)
		}
	}

	if err := g.keyring.UseKey(keys[0]); err != nil {
		return fmt.Errorf("change gossip keys: %w", err)
	}

	for _, old := range slices.Clone(g.keyring.GetKeys()) { // RemoveKey shifts the ring's own array
		if !contains(keys, old) {
			if err := g.keyring.RemoveKey(old); err != nil {
				return fmt.Errorf("change gossip keys: %w", err)
			}
		}
	}
	return nil
}

func contains(keys [][]byte, key []byte) bool {
	for _, k := range keys {
		if string(k) == string(key) {
			return true
		}
	}
	return false
}

// Leave announces this host's departure and waits up to timeout for the broadcast.
func (g *Gossip) Leave(timeout time.Duration) error {
	if err := g.list.Leave(timeout); err != nil {
		return fmt.Errorf("leave gossip: %w", err)
	}
	return nil
}

// Stop shuts gossip down, closes the Network's listener and socket, and waits for its goroutines. It also mutes member
// events, because memberlist's timers keep running and would report false failures to the next session.
func (g *Gossip) Stop() error {
	g.mu.Lock()
	g.stopped = true
	g.mu.Unlock()
	g.cancel()
	err := g.list.Shutdown()
	g.wg.Wait()
	return err
}

// delegate implements memberlist's callbacks.
type delegate struct{ g *Gossip }

func (d delegate) NodeMeta(int) []byte                        { return d.g.meta }
func (d delegate) NotifyMsg([]byte)                           {}
func (d delegate) GetBroadcasts(overhead, limit int) [][]byte { return nil }
func (d delegate) LocalState(bool) []byte                     { return d.g.cfg.Layer.State() }
func (d delegate) MergeRemoteState(b []byte, _ bool)          { d.g.cfg.Layer.StateFrom(b) }

// NotifyAlive rejects names that are no members, and members of other clusters and epochs, even if a valid member
// relays them. It may reject a joining host whose node record has not arrived yet. That does no harm: the host also
// calls each member itself, and the transport holds that call until the record is there.
func (d delegate) NotifyAlive(n *memberlist.Node) error {
	m, err := decodeMeta(n.Meta)
	if err != nil {
		return err
	}
	if own := d.g.cfg.Meta; m.Cluster != own.Cluster || m.Epoch != own.Epoch {
		return fmt.Errorf("node %s (%s) is of cluster %s, epoch %s, not of %s, epoch %s",
			n.Name, m.Name, m.Cluster, m.Epoch, own.Cluster, own.Epoch)
	}

	// memberlist fails every exchange of state while it lists one node that is incompatible with another.
	const spoken = memberlist.ProtocolVersion2Compatible
	sameProtocol := n.PMin <= spoken && n.PMax >= spoken && n.PCur == spoken
	sameDelegateVersion := n.DMin == 0 && n.DCur == 0
	if !sameProtocol || !sameDelegateVersion {
		return fmt.Errorf("node %s speaks another version of gossip", n.Name)
	}

	if n.Name != d.g.cfg.ID && !d.g.cfg.Layer.Expects(n.Name) {
		return fmt.Errorf("node %s is no member", n.Name)
	}
	return nil
}

func (d delegate) NotifyJoin(n *memberlist.Node) {
	if !d.g.cfg.Layer.Alive(n.Name) {
		d.g.echoes.forget(n.Name) // the probes that it missed while it was down must not count as packet loss
	}

	ip, _ := netip.AddrFromSlice(n.Addr)
	d.change(n, func() { d.g.listed[n.Name] = netip.AddrPortFrom(ip.Unmap(), n.Port) })
}

func (d delegate) NotifyLeave(n *memberlist.Node) { d.change(n, func() { delete(d.g.listed, n.Name) }) }

// change edits another member's entry in the list, and tells the Layer.
func (d delegate) change(n *memberlist.Node, edit func()) {
	d.g.mu.Lock()
	news := n.Name != d.g.cfg.ID && !d.g.stopped
	if news {
		edit()
	}
	d.g.mu.Unlock()

	if news {
		d.g.cfg.Layer.Changed()
	}
}

func (d delegate) NotifyUpdate(*memberlist.Node) {}

// NotifyConflict: one ID at two addresses means that a host was cloned together with its key.
func (d delegate) NotifyConflict(existing, other *memberlist.Node) {
	d.g.cfg.Log.Warn("two hosts hold one node's key: was one cloned from the other?",
		"node", existing.Name, "addr", existing.Address(), "other", other.Address())
}
