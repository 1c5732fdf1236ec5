package liveness

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/runtime/wait"
)

// peer describes the only other member, b.
type peer struct {
	listed    string         // at this address
	recorded  netip.AddrPort // the address in its node record
	connected bool           // there is a kept connection
	delay     time.Duration  // of its daemon's answers
	sends     bool           // bytes, all the time
	dead      bool
	stranger  bool // has its port
}

// pair is a Monitor and its Network.
type pair struct {
	*Monitor

	mu            sync.Mutex
	b             peer
	probes, drops int
	states        []node.State
}

var errNo = errors.New("no")

// watch runs a test in which b is up at first.
func watch(t *testing.T, test func(*testing.T, *pair)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		p := &pair{}
		p.Monitor = New(p, slog.New(slog.DiscardHandler))
		p.become(peer{listed: "10.0.0.2:7946"}, 0)
		p.Notify(func(c Change) { p.locked(func() { p.states = append(p.states, c.Now) }) })

		go p.Run(t.Context())
		test(t, p)
	})
}

func (p *pair) locked(f func()) peer {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
	return p.b
}

func (p *pair) peer() peer { return p.locked(func() {}) }

// become changes b, and lets time pass.
func (p *pair) become(b peer, pass time.Duration) {
	p.locked(func() { p.b = b })
	p.Refresh()
	<-time.After(pass)
	synctest.Wait()
}

// expect checks the states since the last call, and the probes and drops so far. Negative probes are not checked.
func (p *pair) expect(t *testing.T, probes, drops int, states ...node.State) {
	t.Helper()
	p.locked(func() {
		if probes >= 0 && p.probes != probes || p.drops != drops || !slices.Equal(p.states, states) {
			t.Errorf("%d probes, %d drops, states %v; want %d, %d, %v", p.probes, p.drops, p.states, probes, drops, states)
		}
		p.states = nil
	})
}

func (p *pair) Others() (map[node.ID]node.Node, <-chan struct{}) {
	return map[node.ID]node.Node{"b": {ID: "b", Addr: p.peer().recorded}}, nil
}

func (p *pair) Listed() map[string]netip.AddrPort {
	if b := p.peer(); b.listed != "" {
		return map[string]netip.AddrPort{"b": netip.MustParseAddrPort(b.listed)}
	}
	return map[string]netip.AddrPort{}
}

func (p *pair) Ping(ctx context.Context, _ node.ID) error {
	switch b := p.peer(); {
	case !b.connected:
		return errNo
	case b.dead:
		<-ctx.Done()
	default:
		wait.Sleep(ctx, b.delay)
	}
	return ctx.Err()
}

func (p *pair) Heard(node.ID) (at time.Time) {
	if p.peer().sends {
		return time.Now()
	}
	return at
}

func (p *pair) Probe(ctx context.Context, _ node.ID, toConnect, _ time.Duration) error {
	b := p.locked(func() { p.probes++ })
	if b.dead {
		wait.Sleep(ctx, toConnect)
		return errNo
	}
	wait.Sleep(ctx, b.delay)
	return nil
}

func (p *pair) Exchange(context.Context, node.ID) error {
	if p.peer().stranger {
		return errNo
	}
	return nil
}

func (*pair) Detour(node.ID) Detour                                    { return Detour{} }
func (*pair) ScaleTimeoutFor(_ node.ID, d time.Duration) time.Duration { return d }
func (p *pair) DropFormer(id node.ID, _ netip.AddrPort)                { p.Drop(id) }
func (p *pair) Drop(node.ID)                                           { p.locked(func() { p.drops++ }) }

func TestRumorCostsNoConnection(t *testing.T) {
	watch(t, func(t *testing.T, p *pair) {
		p.become(peer{connected: true}, 5*BusyLimit)
		p.expect(t, 0, 0, node.Busy, node.Up)
	})
}

// Only the first verdict on a slow daemon costs a connection, however many follow.
func TestSlowMemberCostsOneConnection(t *testing.T) {
	watch(t, func(t *testing.T, p *pair) {
		for range 5 {
			p.become(peer{connected: true, delay: time.Second}, 4*time.Second)
			p.become(peer{listed: "10.0.0.2:7946"}, time.Second)
			p.expect(t, 1, 0, node.Busy, node.Up)
		}
	})
}

// Every ping is answered too late, but other bytes keep arriving.
func TestLateAnswersCostNoConnection(t *testing.T) {
	watch(t, func(t *testing.T, p *pair) {
		p.become(peer{connected: true, sends: true, delay: time.Hour}, BusyLimit/2)
		p.expect(t, 0, 0, node.Busy)
	})
}

func TestDeadHostIsDownSoon(t *testing.T) {
	watch(t, func(t *testing.T, p *pair) {
		p.become(peer{connected: true, dead: true}, 150*time.Millisecond)
		p.expect(t, 2, 0, node.Busy, node.DaemonDown)

		p.become(p.peer(), time.Second)
		p.expect(t, 3, 1, node.Down)

		p.become(peer{}, time.Hour)
		p.expect(t, 3, 1)

		p.Answered("b")
		p.expect(t, 3, 1, node.Up)
	})
}

func TestBusyMember(t *testing.T) {
	for name, c := range map[string]struct {
		then   peer
		within time.Duration
		alive  bool
	}{
		"comes back":       {peer{listed: "10.0.0.2:7946"}, 2 * BusyLimit, true},
		"has time again":   {peer{}, 2 * BusyLimit, true},
		"dies":             {peer{dead: true, connected: true}, 4 * time.Second, false},
		"is busy for good": {peer{delay: 2 * time.Second}, BusyLimit, false},
		"is replaced":      {peer{stranger: true}, 2 * time.Second, false},
	} {
		t.Run(name, func(t *testing.T) {
			watch(t, func(t *testing.T, p *pair) {
				p.become(peer{delay: 2 * time.Second}, 11*time.Second)
				p.expect(t, -1, 0, node.Busy)

				if p.become(c.then, c.within); p.State("b").Alive() != c.alive {
					t.Errorf("state %d", p.State("b"))
				}
			})
		})
	}
}

// Gossip may declare a daemon dead just after the next one has started. Its names must not vanish meanwhile.
func TestLateVerdict(t *testing.T) {
	watch(t, func(t *testing.T, p *pair) {
		p.become(peer{stranger: true}, GossipGrace)
		p.expect(t, -1, 0, node.Busy, node.DaemonDown)

		p.become(p.peer(), GossipGrace)
		p.expect(t, -1, 0, node.Down)
	})
}

// A member that is said to have moved loses its connections only if its recorded address is silent.
func TestMove(t *testing.T) {
	watch(t, func(t *testing.T, p *pair) {
		p.become(peer{listed: "10.0.0.3:7946"}, time.Second)
		p.expect(t, 1, 0)

		p.become(peer{listed: "10.0.0.4:7946", dead: true}, time.Second)
		p.expect(t, 2, 1)
	})
}

// A member's record may have the new address before gossip has, so that the probe is answered there.
func TestMoveThatIsRecordedFirst(t *testing.T) {
	watch(t, func(t *testing.T, p *pair) {
		before, after := netip.MustParseAddrPort("10.0.0.2:7946"), netip.MustParseAddrPort("10.0.0.3:7946")
		p.become(peer{listed: before.String(), recorded: before}, time.Second)
		p.become(peer{listed: before.String(), recorded: after}, time.Second)
		p.become(peer{listed: after.String(), recorded: after}, time.Second)
		p.expect(t, 1, 1)

		// Forged gossip and its refutation cost no connection.
		p.become(peer{listed: "10.0.0.9:7946", recorded: after}, time.Second)
		p.become(peer{listed: after.String(), recorded: after}, time.Second)
		p.expect(t, 3, 1)
	})
}
