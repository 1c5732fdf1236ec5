package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/fence"
	"github.com/minictl/minictl/cluster/data/identity"
	"github.com/minictl/minictl/testing/memnet"
)

// lan is a network in virtual time whose hosts echo what they are sent.
type lan struct {
	*memnet.Net
	ca    *identity.Authority
	peers cloneBook
	dials atomic.Int32
}

// cloneBook is a book in which everybody is a member, except for one clone.
type cloneBook struct {
	book
	clone atomic.Value // the netip.AddrPort at which one is known
}

func (r *cloneBook) Authorize(_ context.Context, _ string, addr netip.AddrPort) error {
	if r.clone.Load() == addr {
		return errors.Join(ErrCopy, errdefs.ErrPermissionDenied)
	}
	return nil
}

type counted struct {
	Network
	dials *atomic.Int32
}

func (c counted) Dial(ctx context.Context, from netip.Addr, to string) (net.Conn, error) {
	c.dials.Add(1)
	return c.Network.Dial(ctx, from, to)
}

func withPair(t *testing.T, test func(t *testing.T, l *lan, a, b *Transport)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		l := &lan{Net: memnet.New(), ca: authority(t), peers: cloneBook{book: book{}}}
		a, b := l.listen(t, "10.0.0.1:7946", credentials(t, l.ca, l.ca)), l.listen(t, "10.0.0.2:7946", credentials(t, l.ca, l.ca))
		l.peers.book[a.id()], l.peers.book[b.id()] = a.Addr(), b.Addr()

		test(t, l, a, b)
	})
}

func (l *lan) listen(t *testing.T, at string, cred *identity.Credentials) *Transport {
	t.Helper()
	addr := netip.MustParseAddrPort(at)
	tr, err := Listen(t.Context(), Config{
		Addr: addr, Credentials: cred, Fence: fence.Fence{Cluster: "c", Epoch: "1.a"}, Peers: &l.peers,
		Log: slog.New(slog.DiscardHandler), Network: counted{l.Wire(addr.Addr()), &l.dials},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { tr.Close(); l.Settle() })

	for _, p := range streamed {
		go func() {
			for c, err := tr.Listener(p).Accept(); err == nil; c, err = tr.Listener(p).Accept() {
				go func() { fmt.Fprint(c, p, " at ", addr, " for ", c.(*Conn).Peer); c.Close() }()
			}
		}()
	}
	return tr
}

func (t *Transport) id() string { return t.Credentials().ID }

// greet checks that a stream leads to the right listener, which knows the caller.
func greet(t *testing.T, from, to *Transport, p Protocol) {
	t.Helper()
	c, err := from.Open(t.Context(), to.id(), p)
	if err != nil {
		t.Error(err)
		return
	}
	defer c.Close()

	if got, err := io.ReadAll(c); string(got) != fmt.Sprint(p, " at ", to.Addr(), " for ", from.id()) || err != nil {
		t.Errorf("%s reads %q, %v", p, got, err)
	}
}

func TestAPairSharesOneConnection(t *testing.T) {
	withPair(t, func(t *testing.T, l *lan, a, b *Transport) {
		if err := a.Ping(t.Context(), b.id()); !errors.Is(err, errNotConnected) {
			t.Errorf("a ping without a connection: %v", err)
		}

		for _, ends := range [][2]*Transport{{a, b}, {b, a}} {
			var wg sync.WaitGroup
			for _, p := range slices.Repeat(streamed, 10) {
				wg.Go(func() { greet(t, ends[0], ends[1], p) })
			}
			wg.Wait()
		}

		synctest.Wait()
		if err := b.Ping(t.Context(), a.id()); err != nil || l.dials.Load() != 1 || a.count() != 1 || b.count() != 1 {
			t.Errorf("%d dials, %d and %d open: %v", l.dials.Load(), a.count(), b.count(), err)
		}
	})
}

func TestCrossingDialsLeaveOneConnection(t *testing.T) {
	leads := make([]time.Duration, 20) // in one instant, the IDs and the scheduler decide
	for lead := -400 * time.Millisecond; lead <= 400*time.Millisecond; lead += 25 * time.Millisecond {
		leads = append(leads, lead)
	}

	for _, lead := range leads {
		withPair(t, func(t *testing.T, l *lan, a, b *Transport) {
			l.Distance(100*time.Millisecond, 0, 0)

			var wg sync.WaitGroup
			wg.Add(2)
			time.AfterFunc(time.Second, func() { defer wg.Done(); greet(t, a, b, RPC) })
			time.AfterFunc(time.Second+lead, func() { defer wg.Done(); greet(t, b, a, RPC) })
			wg.Wait()

			if l.Settle(); a.count() != 1 || b.count() != 1 || l.dials.Load() > 2 {
				t.Errorf("%v apart: %d and %d connections, after %d dials", lead, a.count(), b.count(), l.dials.Load())
			}
		})
	}
}

func TestGivingUpNeverDials(t *testing.T) {
	withPair(t, func(t *testing.T, l *lan, a, b *Transport) {
		l.Distance(2*time.Second, 0, 0)

		for range 200 { // through the handshake, and long after it
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			if c, err := a.Open(ctx, b.id(), RPC); err == nil {
				<-ctx.Done()
				c.Close()
			}
			cancel()
		}

		if greet(t, a, b, RPC); l.dials.Load() != 1 {
			t.Errorf("%d dials", l.dials.Load())
		}
	})
}

func TestAClonesConnectionIsNotUsedAndEnds(t *testing.T) {
	withPair(t, func(t *testing.T, l *lan, a, b *Transport) {
		clone := l.listen(t, "10.0.0.3:7946", b.Credentials())
		greet(t, clone, a, RPC)
		greet(t, a, b, RPC)

		l.peers.clone.Store(clone.Addr())
		if c, err := clone.Open(t.Context(), a.id(), Gossip); err == nil {
			io.Copy(io.Discard, c)
		}

		synctest.Wait()
		_, err := clone.Open(t.Context(), a.id(), RPC)
		if said, _ := errors.AsType[Refusal](err); !said.Copy {
			t.Errorf("once it is known for a clone: %v", err)
		}
	})
}

func TestAMembersNewRouteEndsItsOldConnection(t *testing.T) {
	withPair(t, func(t *testing.T, l *lan, a, b *Transport) {
		greet(t, b, a, RPC)

		renumbered := l.listen(t, "10.0.0.3:7946", b.Credentials())
		renumbered.cfg.Advertised = b.Addr()
		greet(t, renumbered, a, RPC)

		if synctest.Wait(); a.count() != 1 || b.count() != 0 {
			t.Errorf("%d connections, and %d on the old route", a.count(), b.count())
		}
	})
}

func TestDropFormerKeepsTheCurrentAddress(t *testing.T) {
	withPair(t, func(t *testing.T, _ *lan, a, b *Transport) {
		greet(t, a, b, RPC)

		a.DropFormer(b.id(), b.Addr())
		if err := a.Ping(t.Context(), b.id()); err != nil {
			t.Errorf("the connection to the current address: %v", err)
		}
		a.DropFormer(b.id(), netip.MustParseAddrPort("192.0.2.1:7946"))
		if a.Ping(t.Context(), b.id()) == nil {
			t.Error("the connection to a former address is still open")
		}
	})
}

func TestAHandshakeThatEndsAfterCloseIsDropped(t *testing.T) {
	withPair(t, func(t *testing.T, _ *lan, a, b *Transport) {
		c, err := a.Dial(t.Context(), b.id(), Shared)
		if err != nil {
			t.Fatal(err)
		}

		if a.Close(); a.share(c) == nil {
			t.Error("it is in use")
		}
	})
}
