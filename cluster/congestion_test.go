package cluster

import (
	"context"
	"io"
	"math"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minictl/minictl/cluster/network/transport"
	"github.com/minictl/minictl/cluster/replica"
)

// slowWire makes each write to a connection that it has opened return late.
type slowWire struct {
	transport.Network
	delay func(bytes int) time.Duration
}

func (w slowWire) Dial(ctx context.Context, from netip.Addr, to string) (net.Conn, error) {
	conn, err := w.Network.Dial(ctx, from, to)
	if err != nil {
		return nil, err
	}

	closed := make(chan struct{})
	return &slowConn{conn, w.delay, closed, sync.OnceFunc(func() { close(closed) })}, nil
}

type slowConn struct {
	net.Conn
	delay  func(bytes int) time.Duration
	closed <-chan struct{}
	end    func()
}

func (c slowConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	select {
	case <-time.After(c.delay(n)):
	case <-c.closed:
	}
	return n, err
}

func (c slowConn) Close() error {
	c.end()

	return c.Conn.Close()
}

// TestTransfersLeaveRoomOnALink sends four layers of an image through an uplink of 2 Mbit/s.
func TestTransfersLeaveRoomOnALink(t *testing.T) {
	bubble(t, func(t *testing.T) {
		const perByte = 4 * time.Microsecond

		a := newEncrypted(t, "a")
		x := newNATHost(t, "x", 1)
		x.close(t)
		x.cfg.Network = slowWire{x.cfg.Network, func(n int) time.Duration { return time.Duration(n) * perByte }}
		x.open(t)
		x.dialOut(t, Manager, a).serveZeros()

		var (
			readers  sync.WaitGroup
			received atomic.Int64
		)
		ctx, stop := context.WithCancel(t.Context())
		defer readers.Wait()
		defer stop()

		for range 4 {
			readers.Go(func() {
				if r, err := streamSay.Open(ctx, a.Peers, x.id(), math.MaxInt64); err == nil {
					n, _ := io.Copy(io.Discard, r)
					received.Add(n)
					r.Close()
				}
			})
		}

		began := time.Now()
		holds(t, 15*time.Second, "x answers in time", func() bool {
			return a.Peers.Session().Links.Probe(ctx, x.id(), 500*time.Millisecond) == nil && a.Peers.Alive(x.id()) && x.LocalStore.HasLeader()
		})

		stop()
		readers.Wait()
		if most := int64(time.Since(began) / perByte); received.Load() < most*9/10 {
			t.Errorf("%d bytes have arrived, of the %d that the uplink can carry", received.Load(), most)
		}
	})
}

// TestJoinOfABusyHost: net/http gives up a connection if the answer is there long before the writing goroutine runs again.
func TestJoinOfABusyHost(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var busy atomic.Bool
		a := managers(t, 1)[0]
		b := newHost(t, "b", func(c *Config) {
			c.Network = slowWire{c.Network, func(n int) time.Duration {
				if busy.Load() && n > 200 { // a request
					return 100 * time.Millisecond
				}
				return 0
			}}
			c.Step = func(string) error { busy.Store(false); return nil }
		})

		busy.Store(true)
		b.join(t, a)
	})
}

// TestSlowHandshake: a connection that will be kept is worth waiting for. Raft's have its timeout.
func TestSlowHandshake(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var busy atomic.Bool
		a := managers(t, 1)[0]
		b := newHost(t, "b", func(c *Config) {
			c.Network = slowWire{c.Network, func(int) time.Duration {
				if busy.Load() {
					return 3 * time.Second
				}
				return 0
			}}
		})
		b.join(t, a)

		busy.Store(true)
		defer busy.Store(false)

		for protocol, succeeds := range map[transport.Protocol]bool{transport.RPC: true, transport.Shared: true, transport.Raft: false} {
			conn, err := b.Peers.Session().Transport.Dial(t.Context(), string(a.id()), protocol)
			if err == nil {
				conn.NetConn().Close()
			}
			if (err == nil) != succeeds {
				t.Errorf("%s: %v", protocol, err)
			}
		}
	})
}

// TestKnownNodesAreNotSent: without a leader, every host asks for them every second.
func TestKnownNodesAreNotSent(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := pair(t)
		all, err := replica.AskNodes(t.Context(), b.Peers, a.id(), 0)
		if err != nil || len(all.Pairs) != 2 {
			t.Fatalf("%d nodes: %v", len(all.Pairs), err)
		}

		if again, err := replica.AskNodes(t.Context(), b.Peers, a.id(), all.Rev); err != nil || len(again.Pairs) > 0 {
			t.Errorf("%d nodes the second time: %v", len(again.Pairs), err)
		}
	})
}

// frozenWire holds up what a host sends until thaw is closed, as if its process did not run.
type frozenWire struct {
	transport.Network
	thaw <-chan struct{}
}

func (w frozenWire) Dial(ctx context.Context, from netip.Addr, to string) (net.Conn, error) {
	if <-w.thaw; ctx.Err() != nil {
		return nil, ctx.Err()
	}
	return w.Network.Dial(ctx, from, to)
}

func (w frozenWire) Listen(ctx context.Context, addr netip.AddrPort) (net.Listener, net.PacketConn, error) {
	l, packets, err := w.Network.Listen(ctx, addr)
	return l, frozenSocket{packets, w.thaw}, err
}

type frozenSocket struct {
	net.PacketConn
	thaw <-chan struct{}
}

func (s frozenSocket) WriteTo(b []byte, to net.Addr) (int, error) {
	<-s.thaw

	return s.PacketConn.WriteTo(b, to)
}

// TestBusyManagerDialsBack: its own delay must not make a host dial out for good.
func TestBusyManagerDialsBack(t *testing.T) {
	bubble(t, func(t *testing.T) {
		thaw := make(chan struct{})
		a := newEncrypted(t, "a", func(c *Config) { c.Network = frozenWire{c.Network, thaw} })
		b := newNATHost(t, "b", 1).oneToOne()
		o := b.guessing(a.token(t), a)

		time.AfterFunc(2*time.Second, func() { close(thaw) })
		if err := b.Membership.Join(t.Context(), o); err != nil {
			t.Fatal(err)
		}

		if n := recordOf(a, b.host); n.DialOut || n.Addr != b.public() {
			t.Errorf("b's record: %+v", n)
		}
	})
}
