package gossip

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"
)

// wire is an in-memory network: packets and streams between numbered hosts, some pairs of which may be cut.
type wire struct {
	mu   sync.Mutex
	ends map[netip.AddrPort]*end
	cut  func(a, b netip.AddrPort) bool
	lost map[netip.AddrPort]time.Time // when the first packet to an address was lost

	late    atomic.Int64 // how long each packet and each answer on a stream takes
	packets atomic.Int64
}

func newWire() *wire {
	return &wire{ends: map[netip.AddrPort]*end{}, lost: map[netip.AddrPort]time.Time{}}
}

func (w *wire) lose(to netip.AddrPort) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.lost[to].IsZero() {
		w.lost[to] = time.Now()
	}
}

func (w *wire) firstLoss(to netip.AddrPort) time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.lost[to]
}

func (w *wire) setCut(cut func(a, b netip.AddrPort) bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.cut = cut
	clear(w.lost)
}

// reach finds the other end, unless the pair is cut.
func (w *wire) reach(from, to netip.AddrPort) *end {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.cut != nil && w.cut(from, to) {
		return nil
	}
	return w.ends[to]
}

// end is one host's end of the wire: Network, its packets and its streams.
type end struct {
	wire    *wire
	addr    netip.AddrPort
	packets chan packet
	streams chan net.Conn
	done    chan struct{}
	once    sync.Once
}

type packet struct {
	from netip.AddrPort
	b    []byte
}

func (w *wire) end(n int) *end {
	e := &end{wire: w, addr: addrOf(n), packets: make(chan packet, 1024), streams: make(chan net.Conn), done: make(chan struct{})}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ends[e.addr] = e
	return e
}

func addrOf(n int) netip.AddrPort {
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(n)}), 7946)
}

func (e *end) Dial(ctx context.Context, _, addr string) (net.Conn, error) {
	to := e.wire.reach(e.addr, netip.MustParseAddrPort(addr))
	if to == nil {
		<-ctx.Done() // a cut line answers nothing
		return nil, ctx.Err()
	}
	near, far := net.Pipe()
	select {
	case to.streams <- lateConn{far, e.wire}:
		return near, nil
	case <-to.done:
		return nil, errors.New("connection refused")
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

type lateConn struct {
	net.Conn
	wire *wire
}

func (c lateConn) Write(b []byte) (int, error) {
	<-time.After(time.Duration(c.wire.late.Load()))
	return c.Conn.Write(b)
}

func (e *end) Acknowledges(string) bool { return true } // a cut line has no stream

func (e *end) Streams() net.Listener   { return streamEnd{e} }
func (e *end) Packets() net.PacketConn { return packetEnd{e} }

func (e *end) DetouredPackets() <-chan []byte { return nil }

func (e *end) SendPacket(id string, addr netip.AddrPort, packet []byte) error {
	if _, label, _ := memberlist.RemoveLabelHeaderFromPacket(packet); label != "" {
		return fmt.Errorf("the label for %s is %q", id, label)
	}

	_, err := e.Packets().WriteTo(packet, net.UDPAddrFromAddrPort(addr))
	return err
}

func (e *end) close() error {
	e.once.Do(func() {
		close(e.done)
		e.wire.mu.Lock()
		delete(e.wire.ends, e.addr)
		e.wire.mu.Unlock()
	})
	return nil
}

type streamEnd struct{ *end }

func (s streamEnd) Accept() (net.Conn, error) {
	select {
	case c := <-s.streams:
		return c, nil
	case <-s.done:
		return nil, net.ErrClosed
	}
}
func (s streamEnd) Addr() net.Addr { return net.TCPAddrFromAddrPort(s.addr) }
func (s streamEnd) Close() error   { return s.close() }

type packetEnd struct{ *end }

func (p packetEnd) ReadFrom(b []byte) (int, net.Addr, error) {
	select {
	case pk := <-p.packets:
		return copy(b, pk.b), net.UDPAddrFromAddrPort(pk.from), nil
	case <-p.done:
		return 0, nil, net.ErrClosed
	}
}

func (p packetEnd) WriteTo(b []byte, to net.Addr) (int, error) {
	addr := to.(*net.UDPAddr).AddrPort()
	e := p.wire.reach(p.addr, addr)
	if e == nil {
		p.wire.lose(addr)
		return len(b), nil
	}

	p.wire.packets.Add(1)
	sent := packet{p.addr, slices.Clone(b)}
	time.AfterFunc(time.Duration(p.wire.late.Load()), func() {
		select {
		case e.packets <- sent:
		default: // as a full socket buffer does
		}
	})
	return len(b), nil
}
func (p packetEnd) LocalAddr() net.Addr              { return net.UDPAddrFromAddrPort(p.addr) }
func (p packetEnd) SetDeadline(time.Time) error      { return nil }
func (p packetEnd) SetReadDeadline(time.Time) error  { return nil }
func (p packetEnd) SetWriteDeadline(time.Time) error { return nil }
func (p packetEnd) Close() error                     { return p.close() }

// member is one host's gossip and what it was told.
type member struct {
	*Gossip
	id    string
	peers []Peer

	mu    sync.Mutex
	alive map[string]netip.AddrPort
	downs map[string]time.Time
	heard map[string]bool // states received
}

// run completes a member whose gossip has started.
func (m *member) run(g *Gossip) {
	m.mu.Lock()
	m.Gossip = g
	m.mu.Unlock()
	m.Changed()
}

func (m *member) Changed() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.Gossip == nil {
		return
	}

	was := m.alive
	m.alive = m.Listed()
	for id := range was {
		if !m.alive[id].IsValid() {
			m.downs[id] = time.Now()
		}
	}
}

func (m *member) Alive(id string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return id == m.id || m.alive[id].IsValid()
}

func (m *member) Answered(string) {}
func (m *member) State() []byte   { return []byte(m.id) }
func (m *member) StateFrom(b []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.heard[string(b)] = true
}
func (m *member) Peers() []Peer { return m.peers }

func (m *member) Expects(id string) bool {
	return slices.ContainsFunc(m.peers, func(p Peer) bool { return p.ID == id })
}

func (m *member) downAt(id string) time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.downs[id]
}

func (m *member) hasHeard(id string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.heard[id]
}

func start(t *testing.T, w *wire, n, of int, meta Meta, keys ...[]byte) *member {
	t.Helper()
	m := &member{id: idOf(n), downs: map[string]time.Time{}, heard: map[string]bool{}}
	for i := 1; i <= of; i++ {
		m.peers = append(m.peers, Peer{ID: idOf(i), Addr: addrOf(i)})
	}
	if len(keys) == 0 {
		keys = [][]byte{key(1)}
	}
	g, err := Start(Config{ID: m.id, Addr: addrOf(n), Meta: meta, Keys: keys, Network: w.end(n), Layer: m, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	m.run(g)
	return m
}

func idOf(n int) string { return fmt.Sprintf("node%d", n) }
func key(b byte) []byte { return slices.Repeat([]byte{b}, 32) }

func metaOf(cluster, epoch string) Meta { return Meta{Cluster: cluster, Epoch: epoch, Name: "x"} }

func stopAll(t *testing.T, ms []*member) {
	t.Helper()
	for _, m := range ms {
		if err := m.Stop(); err != nil {
			t.Error(err)
		}
	}
	time.Sleep(time.Minute) //nolint:forbidigo // of the bubble: memberlist's goroutines see that it stopped when their timers fire
}

// see waits, in the bubble's time, until ok.
func see(t *testing.T, within time.Duration, what string, ok func() bool) time.Duration {
	t.Helper()
	begin := time.Now()
	for !ok() {
		if time.Since(begin) > within {
			t.Fatalf("not within %v: %s", within, what)
		}
		time.Sleep(10 * time.Millisecond) //nolint:forbidigo // of the bubble
	}
	return time.Since(begin)
}

func allSee(ms []*member, sees func(a, b *member) bool) bool {
	for _, a := range ms {
		for _, b := range ms {
			if a.Alive(b.id) != sees(a, b) {
				return false
			}
		}
	}
	return true
}

func everybody(_, _ *member) bool { return true }

// TestJoinNobody: the error names the unreachable peer in one line.
func TestJoinNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := start(t, newWire(), 1, 1, metaOf("c", "1.a"))
		_, err := a.Join(t.Context(), []Peer{{ID: "x", Addr: addrOf(2)}})
		if want := "join gossip: failed to join 10.0.0.2:7946: context deadline exceeded: unavailable"; err == nil || err.Error() != want {
			t.Errorf("%v, want %s", err, want)
		}
		stopAll(t, []*member{a})
	})
}

// TestFormPartitionHeal: members that know of each other find each other without being told to join; two halves mark
// each other dead, which takes longer than one death (TestDeadHost): each probe that meets a host of the other half slows
// the prober's next ones; they heal although the partition lasts longer than memberlist remembers the dead.
func TestFormPartitionHeal(t *testing.T) {
	for _, n := range []int{3, 10} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWire()
				var ms []*member
				for i := 1; i <= n; i++ {
					ms = append(ms, start(t, w, i, n, metaOf("c", "1.a")))
				}

				formed := see(t, 10*time.Second, "all see all", func() bool { return allSee(ms, everybody) })
				left := func(a netip.AddrPort) bool { return int(a.Addr().As4()[3]) <= n/2 }
				w.setCut(func(a, b netip.AddrPort) bool { return left(a) != left(b) })
				cut := see(t, time.Minute, "the halves mark each other dead", func() bool {
					return allSee(ms, func(a, b *member) bool { return left(a.cfg.Addr) == left(b.cfg.Addr) })
				})

				time.Sleep(2 * time.Minute) //nolint:forbidigo // of the bubble; memberlist forgets the dead after 30 s
				w.setCut(nil)
				healed := see(t, 15*time.Second, "all see all again", func() bool { return allSee(ms, everybody) })
				t.Logf("formed in %v, cut seen in %v, healed in %v", formed, cut, healed)
				stopAll(t, ms)
			})
		})
	}
}

// TestDeadHost: one host vanishes without a word; each of the others knows within five seconds of the first probe that
// it misses. When that comes is chance, because every member probes the others in a random order.
func TestDeadHost(t *testing.T) {
	for _, n := range []int{2, 3, 10, 25} {
		t.Run(fmt.Sprint(n), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWire()
				var ms []*member
				for i := 1; i <= n; i++ {
					ms = append(ms, start(t, w, i, n, metaOf("c", "1.a")))
				}

				see(t, 10*time.Second, "all see all", func() bool { return allSee(ms, everybody) })
				time.Sleep(10 * time.Second) //nolint:forbidigo // of the bubble; after the news of the joins, all packets are probes

				dead := addrOf(n)
				w.setCut(func(a, b netip.AddrPort) bool { return a == dead || b == dead })
				see(t, time.Minute, "the others know", func() bool {
					return !slices.ContainsFunc(ms[:n-1], func(m *member) bool { return m.Alive(idOf(n)) })
				})
				missed := w.firstLoss(dead)

				for _, m := range ms[:n-1] {
					if d := m.downAt(idOf(n)).Sub(missed); d > 5*time.Second {
						t.Errorf("%s knew after %v", m.id, d)
					}
					for _, o := range ms[:n-1] {
						if !m.Alive(o.id) {
							t.Errorf("%s thinks %s dead as well", m.id, o.id)
						}
					}
				}

				t.Logf("all know after %v", time.Since(missed))
				stopAll(t, ms)
			})
		})
	}
}

// TestRestartedAtAnotherAddress: the ID is the node, not the address.
func TestRestartedAtAnotherAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWire()
		a, b := start(t, w, 1, 2, metaOf("c", "1.a")), start(t, w, 2, 2, metaOf("c", "1.a"))
		see(t, 10*time.Second, "both see both", func() bool { return a.Alive(b.id) && b.Alive(a.id) })
		if err := b.Stop(); err != nil {
			t.Fatal(err)
		}

		moved := &member{id: b.id, peers: b.peers, downs: map[string]time.Time{}, heard: map[string]bool{}}
		g, err := Start(Config{ID: b.id, Addr: addrOf(9), Meta: metaOf("c", "1.a"), Keys: [][]byte{key(1)}, Network: w.end(9), Layer: moved, Log: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		moved.run(g)

		see(t, 3*pushPull, "they found each other", func() bool {
			return !a.downAt(b.id).IsZero() && a.Alive(b.id) && moved.Alive(a.id)
		})
		stopAll(t, []*member{a, moved})
	})
}

// TestStrangersStayOut: another cluster, another epoch, another key.
func TestStrangersStayOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWire()
		a := start(t, w, 1, 5, metaOf("c", "1.a"))
		b := start(t, w, 2, 5, metaOf("c", "1.a"))
		strangers := []*member{
			start(t, w, 3, 5, metaOf("other", "1.a")),
			start(t, w, 4, 5, metaOf("c", "2.b")),
			start(t, w, 5, 5, metaOf("c", "1.a"), key(2)),
		}
		see(t, 10*time.Second, "members see each other", func() bool { return a.Alive(b.id) && b.Alive(a.id) })
		time.Sleep(time.Minute) //nolint:forbidigo // of the bubble: every retry there is has happened

		for _, s := range strangers {
			if a.Alive(s.id) || s.Alive(a.id) || a.hasHeard(s.id) && s.cfg.Keys[0][0] != 1 {
				t.Errorf("%s got in", s.id)
			}
		}
		stopAll(t, append(strangers, a, b))
	})
}

// TestPacketsWithoutLabel: the wire carries no label, and yet another epoch gets no answer.
func TestPacketsWithoutLabel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWire()

		var ms []*member
		for i, epoch := range []string{"1.a", "1.a", "1.a", "2.b"} {
			ms = append(ms, start(t, w, 1+i, 4, metaOf("c", epoch)))
		}
		defer stopAll(t, ms)

		for _, from := range ms {
			for _, to := range ms {
				_, err := from.list.Ping(to.id, net.UDPAddrFromAddrPort(to.cfg.Addr))
				if (err == nil) != (from.cfg.Meta == to.cfg.Meta) {
					t.Errorf("%s pings %s: %v", from.id, to.id, err)
				}
			}
		}
	})
}

// TestStateIsExchanged: the Layer's state reaches the other members, repeatedly.
func TestStateIsExchanged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWire()
		a, b := start(t, w, 1, 2, metaOf("c", "1.a")), start(t, w, 2, 2, metaOf("c", "1.a"))
		see(t, 10*time.Second, "states exchanged", func() bool { return a.hasHeard(b.id) && b.hasHeard(a.id) })
		a.mu.Lock()
		clear(a.heard)
		a.mu.Unlock()
		see(t, 2*pushPull+time.Second, "states exchanged again", func() bool { return a.hasHeard(b.id) })
		stopAll(t, []*member{a, b})
	})
}

// TestKeysRotate: packets go on while one member after the other takes the new key.
func TestKeysRotate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWire()
		a, b := start(t, w, 1, 2, metaOf("c", "1.a")), start(t, w, 2, 2, metaOf("c", "1.a"))
		see(t, 10*time.Second, "both see both", func() bool { return a.Alive(b.id) && b.Alive(a.id) })
		for _, keys := range [][][]byte{{key(1), key(2)}, {key(2), key(1)}, {key(2)}} {
			for _, m := range []*member{a, b} {
				if err := m.SetKeys(keys); err != nil {
					t.Fatal(err)
				}
				time.Sleep(10 * time.Second) //nolint:forbidigo // of the bubble
			}
		}

		if !a.downAt(b.id).IsZero() || !b.downAt(a.id).IsZero() || !a.Alive(b.id) {
			t.Error("a member was lost on the way")
		}
		if err := a.SetKeys(nil); err == nil {
			t.Error("no keys at all were accepted")
		}
		stopAll(t, []*member{a, b})
	})
}

// TestLeaveIsNotFailure: a member that leaves is reported down at once.
func TestLeaveIsNotFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWire()
		a, b := start(t, w, 1, 2, metaOf("c", "1.a")), start(t, w, 2, 2, metaOf("c", "1.a"))
		see(t, 10*time.Second, "both see both", func() bool { return a.Alive(b.id) && b.Alive(a.id) })
		if err := b.Leave(time.Second); err != nil {
			t.Fatal(err)
		}
		see(t, time.Second, "a knows", func() bool { return !a.Alive(b.id) })
		stopAll(t, []*member{a, b})
	})
}

func TestLogLines(t *testing.T) {
	for line, want := range map[string]struct {
		level slog.Level
		text  string
	}{
		"[ERR] memberlist: Failed to send ping: x\n": {slog.LevelWarn, "Failed to send ping: x"},
		"[ERROR] memberlist: y":                      {slog.LevelWarn, "y"},
		"[WARN] memberlist: Refuting":                {slog.LevelDebug, "Refuting"},
		"[ERR] Failed to shutdown transport: z":      {slog.LevelWarn, "Failed to shutdown transport: z"},
		"Err: Could not set the deadline: q":         {slog.LevelWarn, "Could not set the deadline: q"},
		"no prefix":                                  {slog.LevelDebug, "no prefix"},
		"":                                           {slog.LevelDebug, ""},
	} {
		if level, text := splitLine([]byte(line)); level != want.level || text != want.text {
			t.Errorf("%q: %v %q", line, level, text)
		}
	}
}

func TestMetaTooLong(t *testing.T) {
	if _, err := (Meta{Cluster: "c", Epoch: "e", Name: string(slices.Repeat([]byte("n"), 600))}).encode(); err == nil {
		t.Error("no error")
	}
}

func FuzzDecodeMeta(f *testing.F) {
	b, _ := metaOf("c", "1.a").encode()
	f.Add(b)
	f.Add([]byte(`{"c":1}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		if m, err := decodeMeta(b); err == nil && (m.Cluster == "" || m.Epoch == "") {
			t.Fatalf("%q: %+v", b, m)
		}
	})
}

// TestStoppedIsSilent stops a member at every stage of suspecting another. Its Layer must receive no event afterwards.
func TestStoppedIsSilent(t *testing.T) {
	for wait := time.Duration(0); wait < 5*time.Second; wait += 250 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			w := newWire()
			ms := []*member{start(t, w, 1, 3, metaOf("c", "1.a")), start(t, w, 2, 3, metaOf("c", "1.a")), start(t, w, 3, 3, metaOf("c", "1.a"))}
			time.Sleep(10 * time.Second) //nolint:forbidigo // of the bubble
			w.setCut(func(a, b netip.AddrPort) bool { return a == addrOf(3) || b == addrOf(3) })
			time.Sleep(wait) //nolint:forbidigo // of the bubble
			began := time.Now()
			stopAll(t, ms[:1])
			time.Sleep(time.Minute) //nolint:forbidigo // of the bubble
			if down := ms[0].downAt(idOf(3)); down.After(began) {
				t.Errorf("stopped %v after the cut, it says %v later that a member is down", wait, down.Sub(began))
			}
			stopAll(t, ms[1:])
			time.Sleep(time.Minute) //nolint:forbidigo // of the bubble
		})
	}
}

// TestDroppedKeys: however many keys are dropped at once, a member that has only one of them is not heard.
func TestDroppedKeys(t *testing.T) {
	for old := byte(2); old <= 5; old++ {
		synctest.Test(t, func(t *testing.T) {
			w := newWire()
			a := start(t, w, 1, 2, metaOf("c", "1.a"), key(1), key(2), key(3), key(4), key(5))
			if err := a.SetKeys([][]byte{key(1)}); err != nil {
				t.Fatal(err)
			}

			b := start(t, w, 2, 2, metaOf("c", "1.a"), key(old))
			time.Sleep(time.Minute) //nolint:forbidigo // of the bubble
			if a.hasHeard(b.id) {
				t.Errorf("key %d is still accepted", old)
			}
			stopAll(t, []*member{a, b})
		})
	}
}

// TestRepeatedComplaints: each kind is a warning once an hour, with the number of those in between.
func TestRepeatedComplaints(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		logger := newLogger(slog.New(slog.NewTextHandler(&out, nil)))
		for i := range 3601 {
			logger.Printf("[ERR] memberlist: Failed to send UDP ping: write udp 10.0.0.1:%d", i)
			logger.Printf("[ERR] memberlist: Decrypt packet failed: %d", i)
			time.Sleep(time.Second) //nolint:forbidigo // of the bubble
		}

		got := out.String()
		if strings.Count(got, "\n") != 4 || !strings.Contains(got, `level=WARN msg="Decrypt packet failed: 3600" repeats=3599`) {
			t.Errorf("the log has %d lines:\n%.1000s", strings.Count(got, "\n"), got)
		}
	})
}
