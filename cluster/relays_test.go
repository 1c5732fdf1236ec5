package cluster

import (
	"context"
	"log/slog"
	"math"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/testing/memnet"
)

func TestLastRelayStays(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := newEncrypted(t, "a")
		x, y := newHostAt(t, "x", newHome(), 10).dialOut(t, Manager, a), newHostAt(t, "y", newHome(), 10).dialOut(t, Manager, a)

		refused := func(want string) {
			t.Helper()
			_, demote := x.Roles.Set(t.Context(), a.id(), Worker)
			for _, err := range []error{demote, a.Membership.Leave(t.Context(), false), x.Membership.Remove(t.Context(), "a", false)} {
				if !errdefs.IsFailedPrecondition(err) || !strings.Contains(err.Error(), want) {
					t.Fatalf("got %v, want %q", err, want)
				}
			}
		}
		agree(t, a, x, y)
		refused("without it, x, y, which only dial out")

		eventually(t, "all vote", func() bool { return x.voters() == "axy" })
		if err := x.Membership.Remove(t.Context(), "a", true); err == nil || !strings.Contains(err.Error(), "the managers would lose each other") {
			t.Fatalf("force parts the voters: %v", err)
		}

		w := newHost(t, "w", func(c *Config) { c.Witness = true })
		w.join(t, a)
		agree(t, a, w, x, y)
		refused("without it, the containers on x, y")

		b := newHost(t, "b")
		b.join(t, a)
		agree(t, a, b, w, x, y)
		b.close(t)
		eventually(t, "b is down", func() bool { return x.alive() == "a w x y" && a.alive() == "a w x y" })
		refused("that is up")

		b.open(t)
		agree(t, a, b, w, x, y)
		if err := a.Membership.Leave(t.Context(), false); err != nil {
			t.Fatal(err)
		}
		talk(t, x, y)

		newHostAt(t, "z", newHome(), 10).dialOut(t, Worker, w) // a join command may name a witness
	})
}

func TestRelayCarriesAllOfRPCsStreams(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := newEncrypted(t, "a")
		x, y := newHostAt(t, "x", newHome(), 10).dialOut(t, Worker, a), newHostAt(t, "y", newHome(), 10).dialOut(t, Manager, a)
		agree(t, a, x, y)
		y.serveZeros()

		for i := range rpc.MaxStreams {
			r, err := streamSay.Open(t.Context(), x.Peers, y.id(), math.MaxInt64)
			if err != nil {
				t.Fatalf("stream %d: %v", i, err)
			}
			defer r.Close()
		}

		if _, err := streamSay.Open(t.Context(), x.Peers, y.id(), 1); !errdefs.IsResourceExhausted(err) {
			t.Errorf("one too many: %v", err)
		}
	})
}

// TestForceRemovesTheLastRelay has the voters meet without it: on their LAN, or through a witness.
func TestForceRemovesTheLastRelay(t *testing.T) {
	for _, way := range []string{"LAN", "witness"} {
		t.Run(way, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				a, home := newEncrypted(t, "a"), newHome()
				all, other := []*host{a}, home
				if way == "witness" {
					w := newHost(t, "w", func(c *Config) { c.Witness = true })
					w.join(t, a)
					all, other = append(all, w), newHome()
				}

				x, y := newHostAt(t, "x", home, 10).dialOut(t, Manager, a), newHostAt(t, "y", other, 11).dialOut(t, Manager, a)
				agree(t, append(all, x, y)...)
				eventually(t, "three vote", func() bool { return len(x.voters()) == len("axy") })
				if way == "LAN" {
					eventually(t, "the neighbours find each other", func() bool { return x.via(y) == y.id() })
				}

				token := x.token(t)
				if err := x.Membership.Remove(t.Context(), "a", true); err != nil {
					t.Fatal(err)
				}

				agree(t, append(all[1:], x, y)...)
				if x.token(t) == token {
					t.Error("the removed manager knows the join token")
				}
			})
		})
	}
}

// leasedWire is behind a router, at whichever address the host uses.
type leasedWire struct{ home *memnet.Router }

func (w leasedWire) Listen(ctx context.Context, addr netip.AddrPort) (net.Listener, net.PacketConn, error) {
	return w.home.Wire(addr.Addr()).Listen(ctx, addr)
}

func (w leasedWire) Dial(ctx context.Context, from netip.Addr, to string) (net.Conn, error) {
	return w.home.Wire(from).Dial(ctx, from, to)
}

// noClones fails a test at a log line that suspects one.
type noClones struct{ t *testing.T }

func (w noClones) Write(line []byte) (int, error) {
	if s := string(line); strings.Contains(s, "copied") || strings.Contains(s, "cloned") {
		w.t.Error(s)
	}
	return len(line), nil
}

func TestDialOutHostGetsAnotherLease(t *testing.T) {
	bubble(t, func(t *testing.T) {
		log := func(c *Config) { c.Log = slog.New(slog.NewTextHandler(noClones{t}, nil)) }
		a, home := newEncrypted(t, "a", log), newHome()
		x := newHostAt(t, "x", home, 10, log)
		x.cfg.Network = leasedWire{home}
		cards := carded(t, x)
		x.dialOut(t, Manager, a)
		y := newHostAt(t, "y", home, 11, log).dialOut(t, Worker, a)
		converse(t, a, x, y)

		x.close(t) // so that it cannot say goodbye from its old address
		x.addr = netip.MustParseAddrPort("192.168.1.50:7946")
		cards.set("eth0", x.addr.Addr())
		x.open(t)

		eventually(t, "y has the new address", func() bool { return y.local.Known()[x.id()].Addr == x.addr })
		heard(t, "n", a, x, y)
		pass(time.Minute)

		a.close(t)
		talk(t, x, y)
	})
}

func TestDialOutHostFindsARestoredManager(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := newEncrypted(t, "a")
		x, y := newHostAt(t, "x", newHome(), 10).dialOut(t, Manager, a), newHostAt(t, "y", newHome(), 10).dialOut(t, Worker, a)
		backup := backedUp(t, a)
		a.close(t)

		a = newHost(t, "a")
		if err := a.Recovery.Restore(t.Context(), backup, InitOptions{Advertise: a.addr}); err != nil {
			t.Fatal(err)
		}

		find := func(h *host) {
			t.Helper()
			if err := a.Recovery.Accept(t.Context(), h.cfg.Name); err != nil {
				t.Fatal(err)
			}
			if err := h.Recovery.Rejoin(t.Context(), ""); err == nil || !strings.Contains(err.Error(), "minictl cluster find") {
				t.Fatalf("rejoin before find: %v", err)
			}
			if err := h.Recovery.Find(t.Context(), "a", a.addr.String()); err != nil {
				t.Fatal(err)
			}
		}

		find(x)
		pass(time.Minute) // the user takes a while
		if err := x.Recovery.Rejoin(t.Context(), "a"); err != nil {
			t.Fatal(err)
		}

		find(y) // which follows by itself, since x has abandoned their epoch
		agree(t, a, x, y)
		talk(t, a, x, y)
	})
}
