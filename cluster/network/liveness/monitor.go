// Package liveness decides whether each other member is up, busy, without its daemon or down (node.State). Nothing else
// combines the evidence for that.
//
// A member that gossip lists is up, and costs nothing here. Any other is probed until gossip lists it again, or it is
// down and only its daemon can bring it back.
//
// verdict.go holds the rules, as a pure function; probe.go gathers their evidence; the Monitor keeps the result.
package liveness

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/runtime/wait"
)

// Network is where the evidence comes from. It reaches members at their recorded addresses, which gossip cannot forge.
type Network interface {
	// Others returns the other members, and a channel that is closed when they change.
	Others() (map[node.ID]node.Node, <-chan struct{})
	// Listed returns where gossip lists members as alive, or nil while this host's port is closed.
	Listed() map[string]netip.AddrPort
	// Ping asks a member's daemon on the connection that the two hosts keep open, and fails at once if there is none.
	Ping(ctx context.Context, id node.ID) error
	// Heard returns when bytes last arrived on that connection.
	Heard(id node.ID) time.Time
	// Probe checks whether a daemon answers at a member's address, with the results of transport.Probe.
	Probe(ctx context.Context, id node.ID, toConnect, toAnswer time.Duration) error
	// Exchange has gossip exchange its state with a member.
	Exchange(ctx context.Context, id node.ID) error
	// Detour returns the signs of life of a member that accepts no connections, and only dials out.
	Detour(id node.ID) Detour
	// ScaleTimeoutFor lengthens a timeout by the distance to a member.
	ScaleTimeoutFor(id node.ID, onLAN time.Duration) time.Duration
	// Drop closes all connections with a member, so that calls to it fail instead of timing out.
	Drop(id node.ID)
	// DropFormer does so for a member that has moved, but keeps the connections to its current address.
	DropFormer(id node.ID, current netip.AddrPort)
}

// Change reports a member's new state. Was equals Now if the member was already down, and probes have confirmed that or
// its failover delay has ended.
type Change struct {
	ID       node.ID
	Was, Now node.State
	Final    bool // the member has been probed and found down
	GivenUp  bool // the member is down, and its failover delay has just ended
}

// Monitor holds the state of each other member. It is safe for concurrent use.
type Monitor struct {
	net  Network
	log  *slog.Logger
	life context.Context // ends with Run
	end  context.CancelFunc
	wg   sync.WaitGroup
	slow wait.Period // runs after any member has answered a ping late; first pings get more time meanwhile

	refreshing    sync.Mutex // held from asking the Network to using its answer
	mu            sync.Mutex // never held while calling the Network
	members       map[node.ID]*entry
	offline       bool // this host's own port is closed
	failoverDelay time.Duration
	notify        func(Change)
	changed       chan struct{} // closed at the next Change
}

// entry is the Monitor's state for one member.
type entry struct {
	verdict   // the member's state, and what the next decision needs to know of its past
	node      node.Node
	listed    bool
	addr      netip.AddrPort     // where gossip last listed it
	confirmed netip.AddrPort     // the last address on which gossip and its node record have agreed
	stop      context.CancelFunc // ends its probes

	otherProtocolAt time.Time // when its daemon last showed another protocol; zero if that daemon is known to be gone
}

func (en *entry) hasOtherProtocol() bool { return time.Since(en.otherProtocolAt) < otherProtocolTTL }

// New returns a Monitor, which must be Run.
func New(net Network, log *slog.Logger) *Monitor {
	m := &Monitor{net: net, log: log, members: map[node.ID]*entry{}, notify: func(Change) {}, changed: make(chan struct{})}
	m.life, m.end = context.WithCancel(context.Background())
	return m
}

// Notify has f called with each Change, in order. f must neither block nor call the Monitor.
func (m *Monitor) Notify(f func(Change)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.notify = f
}

// Run follows the node table until ctx ends, and then ends all probes.
func (m *Monitor) Run(ctx context.Context) {
	for ctx.Err() == nil {
		_, changed := m.net.Others()
		m.Refresh()

		select {
		case <-changed:
		case <-ctx.Done():
		}
	}

	m.mu.Lock()
	m.end()
	m.mu.Unlock()
	m.wg.Wait()
}

// State returns the state of another member.
func (m *Monitor) State(id node.ID) node.State {
	m.mu.Lock()
	defer m.mu.Unlock()

	if en := m.members[id]; en != nil {
		return en.state
	}
	return node.DaemonDown // it is new, and about to be probed
}

// SetFailoverDelay sets how long a silent member is awaited: it counts as down, but its containers are not replaced
// yet.
func (m *Monitor) SetFailoverDelay(delay time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.failoverDelay = delay
}

// IsAwaited reports whether a member is down, but not yet for the failover delay. It may only have stalled, so reactions that are
// costly to undo should wait.
func (m *Monitor) IsAwaited(id node.ID) bool {
	m.mu.Lock()
	defer m.mu.Unlock()

	en := m.members[id]
	return en != nil && en.awaited
}

// Await waits until a member is alive. The error is ctx's.
func (m *Monitor) Await(ctx context.Context, id node.ID) error {
	for {
		m.mu.Lock()
		changed := m.changed
		m.mu.Unlock()
		if m.State(id).Alive() {
			return nil
		}

		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("wait for member %s: %w", id, ctx.Err())
		}
	}
}

// Refresh updates the members' states from the current node table and gossip's list.
func (m *Monitor) Refresh() {
	m.refreshing.Lock()
	defer m.refreshing.Unlock()
	nodes, _ := m.net.Others()
	listed := m.net.Listed()

	m.mu.Lock()
	defer m.mu.Unlock()
	m.offline = listed == nil
	maps.DeleteFunc(m.members, func(id node.ID, en *entry) bool {
		_, here := nodes[id]
		if !here {
			en.stop()
		}
		return !here
	})

	for id, n := range nodes {
		en, known := m.members[id]
		if !known {
			en = &entry{verdict: verdict{state: node.DaemonDown, since: time.Now()}, stop: func() {}}
			m.members[id] = en
		}

		addr, is := listed[string(id)]
		changed := !known || is != en.listed || m.offline && en.state.Alive()
		en.node, en.listed = n, is
		if is {
			m.follow(en, addr)
		}
		if changed {
			m.judge(en, evidence{})
			m.startProbes(en, 0)
		}
	}
}

// follow records a member's gossip address. If the address has changed while connections may still be open, follow
// closes them, because they would only time out. Gossip can be forged, so that takes proof: the address in the member's
// node record is silent, or has changed too. The caller holds m.mu.
func (m *Monitor) follow(en *entry, addr netip.AddrPort) {
	// en.lost is set from when the member stops being alive until its connections are closed.
	moved := addr != en.addr && en.addr.IsValid() && (en.state.Alive() || !en.lost.IsZero())
	former := en.confirmed
	en.addr = addr
	if addr == en.node.Addr {
		en.confirmed = addr
	}
	if !moved || m.life.Err() != nil {
		return
	}

	id := en.node.ID
	m.wg.Go(func() {
		isSilent := answerOf(m.net.Probe(m.life, id, probeTimeout, probeTimeout)) == silence

		// Read the record after the probe, which may already have gone to the new address.
		nodes, _ := m.net.Others()
		recordHasChanged := former.IsValid() && nodes[id].Addr != former
		if isSilent || recordHasChanged {
			m.net.DropFormer(id, addr)
		}
	})
}

// Answered marks a member as up because it has answered a gossip exchange. Gossip's list alone is not enough, since a
// member cannot refute every report of its death.
func (m *Monitor) Answered(id node.ID) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if en := m.members[id]; en != nil && !en.state.Alive() && !m.offline {
		was := en.verdict
		m.judge(en, evidence{answer: member})
		m.startProbes(en, pause(was, en.verdict))
	}
}

// Spoke records whether a member's daemon has shown another protocol in an authenticated handshake. While it does, the member is
// DaemonDown.
func (m *Monitor) Spoke(id node.ID, otherProtocol bool) {
	m.mu.Lock()
	defer m.mu.Unlock()

	en := m.members[id]
	if en == nil {
		return
	}
	if !otherProtocol {
		en.otherProtocolAt = time.Time{}
		return
	}

	if !en.hasOtherProtocol() {
		m.log.Warn("a member's daemon has another protocol: see `minictl cluster status`", "node", id, "name", en.node.Name)
	}
	en.otherProtocolAt = time.Now()
	if en.state == node.Down {
		m.judge(en, evidence{answer: daemon})
		m.startProbes(en, probeTimeout)
	}
}

// HasOtherProtocol reports whether a member's daemon runs, and has another protocol.
func (m *Monitor) HasOtherProtocol(id node.ID) bool {
	m.mu.Lock()
	defer m.mu.Unlock()

	en := m.members[id]
	return en != nil && en.state == node.DaemonDown && en.hasOtherProtocol()
}

// MarkAbsentDown marks all members that are not alive as down, except the expected members. A host calls it after an
// absence, when it cannot know whether the other hosts have rebooted.
func (m *Monitor) MarkAbsentDown(expected ...node.Node) {
	m.Refresh()

	m.mu.Lock()
	defer m.mu.Unlock()

	for id, en := range m.members {
		if en.state == node.DaemonDown && !slices.ContainsFunc(expected, func(n node.Node) bool { return n.ID == id }) {
			m.set(en, verdict{state: node.Down, since: time.Now()})
		}
	}
}

// startProbes replaces a member's probes by new ones, if it needs any. The caller holds m.mu.
func (m *Monitor) startProbes(en *entry, after time.Duration) {
	en.stop()
	if en.listed || m.life.Err() != nil {
		return
	}

	ctx, stop := context.WithCancel(m.life)
	en.stop = stop
	m.wg.Go(func() {
		defer stop()

		for first, again := after == 0, true; again && wait.Sleep(ctx, after); first = false {
			after, again = m.probe(ctx, en, first)
		}
	})
}

// probe judges a member by one probe, and returns the pause before the next. first marks the probe right after gossip
// has stopped listing the member. The rounds end once only the member's daemon can bring it back.
func (m *Monitor) probe(ctx context.Context, en *entry, first bool) (next time.Duration, again bool) {
	m.mu.Lock()
	n, was := en.node, en.verdict
	m.mu.Unlock()

	began := time.Now()
	e := m.gather(ctx, n, was.state.Alive(), first)

	m.mu.Lock()
	if ctx.Err() != nil { // newer evidence has overtaken the probe
		m.mu.Unlock()
		return 0, false
	}
	if e.portClosed && en.otherProtocolAt.Before(began) {
		en.otherProtocolAt = time.Time{}
	}
	m.judge(en, e)
	v := en.verdict
	m.mu.Unlock()

	if v.drop && !was.final {
		m.net.Drop(n.ID)
	}
	return pause(was, v), !v.final || v.mayReturnWithoutDaemon()
}

// judge applies evidence together with what gossip says. The caller holds m.mu.
func (m *Monitor) judge(en *entry, e evidence) {
	e.offline, e.listed, e.otherProtocol = m.offline, en.listed, en.hasOtherProtocol()
	e.failoverDelay = m.failoverDelay
	m.set(en, en.next(e, time.Now()))
}

// set puts a verdict into effect. The caller holds m.mu.
func (m *Monitor) set(en *entry, v verdict) {
	was := en.verdict
	en.verdict = v
	if v.state == was.state && v.final == was.final && v.awaited == was.awaited {
		return
	}

	switch {
	case v.state.Alive() && !was.state.Alive():
		m.log.Info("member is up", "node", en.node.ID, "name", en.node.Name)
	case was.state.Alive() && !v.state.Alive() && !m.offline:
		m.log.Warn("member is down", "node", en.node.ID, "name", en.node.Name)
	}

	givenUp := was.awaited && v.state == node.Down
	m.notify(Change{ID: en.node.ID, Was: was.state, Now: v.state, Final: v.final, GivenUp: givenUp})
	close(m.changed)
	m.changed = make(chan struct{})
}
