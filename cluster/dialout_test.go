package cluster

import (
	"context"
	"io"
	"math"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minictl/minictl/cluster/network/rpc"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/feature/endpointsync"
	"github.com/minictl/minictl/cluster/network/transport"
	"github.com/minictl/minictl/testing/memnet"
)

// newHome returns a masquerading router. All have the same LAN.
func newHome() *memnet.Router {
	return lan.Router(freeAddr().Addr(), netip.MustParsePrefix("192.168.1.0/24"))
}

// newHostAt returns a host behind a router, whose address ends in last.
func newHostAt(t *testing.T, name string, r *memnet.Router, last byte, configure ...func(*Config)) *host {
	t.Helper()
	addr := netip.AddrFrom4([4]byte{192, 168, 1, last})
	h := newHost(t, name, append(configure, func(c *Config) { c.Network = r.Wire(addr) })...)
	h.addr = netip.AddrPortFrom(addr, ControlPort)

	return h
}

// newEncrypted founds a cluster that admits dial-out hosts.
func newEncrypted(t *testing.T, name string, configure ...func(*Config)) *host {
	t.Helper()
	h := newHost(t, name, configure...)
	h.local.SetSelf(func(n *Node) { n.Tunnel.Encrypted = true })
	h.init(t)

	return h
}

func (h *host) dialOut(t *testing.T, role Role, via *host) *host {
	t.Helper()
	token, _, err := via.Trust.Token(t.Context(), role, false)
	if err != nil {
		t.Fatal(err)
	}

	o, began := h.options(token, via), time.Now()
	o.DialOut = true
	if err := h.Membership.Join(t.Context(), o); err != nil {
		t.Fatal(err)
	}
	if took := time.Since(began); took > 2*time.Second {
		t.Errorf("%s took %v to join", h.cfg.Name, took)
	}
	return h
}

type zeros struct{}

func (zeros) Read(b []byte) (int, error) { clear(b); return len(b), nil }

// serveZeros serves as many bytes as are asked for, and counts the streams that are open.
func (h *host) serveZeros() (open *atomic.Int32) {
	open = new(atomic.Int32)
	h.Peers.Serve(rpc.Handlers{streamSay.Handle(func(ctx context.Context, n int64) (io.ReadCloser, error) {
		open.Add(1)
		context.AfterFunc(ctx, func() { open.Add(-1) })

		return say(ctx, n)
	})})
	return open
}

// talk has every host stream from every other, and send it a probe.
func talk(t *testing.T, hosts ...*host) {
	t.Helper()
	const size = 300 << 10 // more than a stream's window

	for _, to := range hosts {
		to.serveZeros()
		for _, from := range slices.DeleteFunc(slices.Clone(hosts), func(h *host) bool { return h == to }) {
			r, err := streamSay.Open(t.Context(), from.Peers, to.id(), size)
			if err != nil {
				t.Fatalf("%s streams from %s: %v", from.cfg.Name, to.cfg.Name, err)
			}
			if n, err := io.Copy(io.Discard, r); n != size || err != nil {
				t.Fatalf("%s reads %d bytes from %s: %v", from.cfg.Name, n, to.cfg.Name, err)
			}
			r.Close()

			if from.View.Self().DialOut || to.View.Self().DialOut { // packets need a link, which streams do not
				within(t, 2*time.Second, "there is a link", func() bool { return from.via(to) != "" })
			}

			var heard atomic.Bool
			stop := to.Peers.HearProbes(transport.ProbeToken{1}, func() { heard.Store(true) })
			err = from.Peers.SendProbe(to.id(), transport.ProbeToken{1})
			if pass(time.Millisecond); err != nil || !heard.Load() {
				t.Fatalf("%s does not hear the probe of %s: %v", to.cfg.Name, from.cfg.Name, err)
			}
			stop()
		}
	}
}

// holds fails the test if ok is false at any time during d.
func holds(t *testing.T, d time.Duration, what string, ok func() bool) {
	t.Helper()
	for began := time.Now(); time.Since(began) < d; pass(100 * time.Millisecond) {
		if !ok() {
			t.Fatalf("no longer so after %v: %s", time.Since(began), what)
		}
	}
}

func (h *host) via(to *host) NodeID { return h.Peers.Session().Links.Via(to.id()) }

func (h *host) voters() (names string) {
	for _, m := range h.View.Members() {
		if m.Voter {
			names += m.Name
		}
	}
	return names
}

func (h *host) shows(other *host) bool {
	return slices.ContainsFunc(h.Endpoints.Records("n"), func(r endpointsync.Owned) bool { return r.Owner == other.id() && r.Alive })
}

// TestHostsAnywhere has a public host, one behind 1:1 NAT, and four behind three routers, of which three have the same address.
func TestHostsAnywhere(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := newEncrypted(t, "a")
		cloud, shared := newHome().Forward(netip.MustParseAddr("192.168.1.10")), newHome()

		b := newHostAt(t, "b", cloud, 10)
		o := b.options(a.token(t), a)
		o.Bind, o.Advertise = b.addr, netip.AddrPortFrom(cloud.Public(), ControlPort)
		if err := b.Membership.Join(t.Context(), o); err != nil {
			t.Fatal(err)
		}
		b.addr = o.Advertise

		w := newHostAt(t, "w", newHome(), 10).dialOut(t, Manager, b) // which is not the leader
		x := newHostAt(t, "x", newHome(), 10).dialOut(t, Worker, a)
		y := newHostAt(t, "y", shared, 10).dialOut(t, Worker, b)
		z := newHostAt(t, "z", shared, 11).dialOut(t, Manager, a)
		c := newWorker(t, "c", a)
		all := []*host{a, b, c, w, x, y, z}

		agree(t, all...)
		talk(t, all...)
		converse(t, all...)
		holds(t, 10*time.Second, "all are up, and have all records", func() bool {
			return !slices.ContainsFunc(all, func(h *host) bool {
				return h.alive() != "a b c w x y z" || len(h.Endpoints.Records("n")) != len(all)
			})
		})

		if via := w.via(x); via != a.id() && via != b.id() || y.via(z) != z.id() || z.via(y) != y.id() {
			t.Errorf("w reaches x via %q, y and z each other via %q and %q", via, y.via(z), z.via(y))
		}

		t.Log("a reader that hangs up ends a relayed stream")
		open := x.serveZeros()
		r, err := streamSay.Open(t.Context(), w.Peers, x.id(), math.MaxInt64)
		if err != nil {
			t.Fatal(err)
		}
		pass(time.Second)
		r.Close()
		within(t, time.Second, "the stream has ended", func() bool { return open.Load() == 0 })

		t.Log("workers do not relay, and a LAN needs no relay")
		a.close(t)
		b.close(t)
		pass(5 * time.Second)
		if _, err := streamSay.Open(t.Context(), w.Peers, x.id(), 1); !errdefs.IsUnavailable(err) {
			t.Errorf("w streams from x without a manager: %v", err)
		}
		talk(t, c, y, z)
	})
}

func TestRelayHoldsOnlySoManyStreams(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := newEncrypted(t, "a")
		x, y := newHostAt(t, "x", newHome(), 10).dialOut(t, Worker, a), newHostAt(t, "y", newHome(), 10).dialOut(t, Worker, a)
		talk(t, a, x, y)

		var open []io.Closer
		for len(open) < 200 {
			s, err := x.Peers.Session().Links.Dial(t.Context(), y.id())
			if err != nil {
				break
			}
			open = append(open, s)
		}
		if len(open) < 128 || len(open) > 160 {
			t.Errorf("x has %d streams to y", len(open))
		}

		talk(t, a, y)
		for _, s := range open {
			s.Close()
		}
		pass(time.Millisecond)
		talk(t, x, y)
	})
}

func TestRelayIsReplaced(t *testing.T) {
	for _, end := range []string{"daemon", "power"} {
		t.Run(end, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				a, b, c := newEncrypted(t, "a"), newHost(t, "b"), newHost(t, "c")
				b.join(t, a)
				c.join(t, a)
				homes := []*memnet.Router{newHome(), newHome()}
				x, y := newHostAt(t, "x", homes[0], 10).dialOut(t, Worker, a), newHostAt(t, "y", homes[1], 10).dialOut(t, Worker, a)
				pass(5 * time.Second)
				talk(t, x, y)

				managers := []*host{a, b, c}
				relay := managers[slices.IndexFunc(managers, func(h *host) bool { return h.id() == x.via(y) })]
				if end == "power" {
					unplug(relay, true, a, b, c,
						&host{addr: netip.AddrPortFrom(homes[0].Public(), 0)}, &host{addr: netip.AddrPortFrom(homes[1].Public(), 0)})
				} else {
					relay.close(t)
				}

				within(t, 2*time.Second, "another relay", func() bool { return x.via(y) != relay.id() && x.via(y) != "" })
				holds(t, 6*time.Second, "they see each other", func() bool { return x.Peers.Alive(y.id()) && y.Peers.Alive(x.id()) })
				talk(t, x, y)
			})
		})
	}
}

func TestDialOutHostGetsAnotherPublicAddress(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, home := newEncrypted(t, "a"), newHome()
		x, y := newHostAt(t, "x", home, 10).dialOut(t, Manager, a), newHostAt(t, "y", newHome(), 10).dialOut(t, Worker, a)
		converse(t, a, x, y)
		talk(t, a, x, y)

		home.SetPublic(freeAddr().Addr())
		pass(6 * time.Second)
		talk(t, a, x, y)
		within(t, 5*time.Second, "all are up", func() bool { return a.alive() == "a x y" && x.alive() == "a x y" && y.alive() == "a x y" })
		converse(t, a, x, y)
	})
}

// TestDialOutRecordsOutliveDaemons: containers go on while a daemon restarts, be it their own, the observer's or the relay's.
func TestDialOutRecordsOutliveDaemons(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, home := newEncrypted(t, "a"), newHome()
		x, y := newHostAt(t, "x", home, 10).dialOut(t, Worker, a), newHostAt(t, "y", newHome(), 10).dialOut(t, Worker, a)

		var off atomic.Bool // a has no tunnel to ask, as if it were a witness
		y.Peers.SetHostAnswers(func(NodeID) (answers, known bool) { return !off.Load(), true })
		converse(t, a, x, y)
		pass(10 * time.Second)

		x.close(t)
		holds(t, 20*time.Second, "x's records are in effect", func() bool { return a.shows(x) && y.shows(x) })
		x.open(t)
		agree(t, a, x, y)

		a.close(t)
		holds(t, 10*time.Second, "y has x's records without a relay", func() bool { return y.shows(x) })
		a.open(t)
		holds(t, 10*time.Second, "x's records are in effect", func() bool { return a.shows(x) && y.shows(x) })
		agree(t, a, x, y)

		off.Store(true)
		unplug(a, true, &host{addr: netip.AddrPortFrom(home.Public(), 0)})
		within(t, 12*time.Second, "a dead host's records are suspended", func() bool { return !a.shows(x) && !y.shows(x) })
	})
}

func TestDialOutHostsFollowTakeovers(t *testing.T) {
	for _, by := range []string{"a", "x"} {
		t.Run("by "+by, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				a, b, c := newEncrypted(t, "a"), newHost(t, "b"), newHost(t, "c")
				b.join(t, a)
				c.join(t, a)
				x, y := newHostAt(t, "x", newHome(), 10).dialOut(t, Manager, a), newHostAt(t, "y", newHome(), 10).dialOut(t, Worker, a)
				eventually(t, "three vote", func() bool { return x.voters() == "abc" })

				b.close(t)
				c.close(t)
				taker, other := a, x
				if by == "x" {
					taker, other = x, a
				}
				other.close(t)
				taker.recover(t)
				other.open(t)

				agree(t, a, x, y)
				converse(t, a, x, y)
				talk(t, a, x, y)
			})
		})
	}
}

func TestHostsThatCanBeDialledVoteAndLead(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := newEncrypted(t, "a")
		x, y := newHostAt(t, "x", newHome(), 10).dialOut(t, Manager, a), newHostAt(t, "y", newHome(), 10).dialOut(t, Manager, a)
		eventually(t, "three vote", func() bool { return a.voters() == "axy" })

		g, _ := a.LocalStore.Members.Voters()
		g.HandOver(t.Context())
		eventually(t, "a dial-out host leads", func() bool { return x.LocalStore.Leads() || y.LocalStore.Leads() })
		converse(t, a, x, y)

		b := newHost(t, "b")
		b.join(t, a)
		settled := func() bool {
			return len(a.voters()) == 3 && strings.HasPrefix(a.voters(), "ab") && (a.LocalStore.Leads() || b.LocalStore.Leads())
		}
		eventually(t, "a and b vote, and one of them leads", settled)
		holds(t, 20*time.Second, "it stays so", settled)
	})
}

// TestDialOutHostFindsANewLeader: the leader joined while this host was away, and cannot call it.
func TestDialOutHostFindsANewLeader(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := newEncrypted(t, "a")
		x := newHostAt(t, "x", newHome(), 10).dialOut(t, Manager, a)
		x.close(t)

		b, c := newHost(t, "b"), newHost(t, "c")
		b.join(t, a)
		c.join(t, a)
		eventually(t, "three vote", func() bool { return a.voters() == "abc" })
		g, _ := a.LocalStore.Members.Voters()
		g.HandOver(t.Context())
		eventually(t, "another leads", func() bool { return b.LocalStore.Leads() || c.LocalStore.Leads() })

		x.open(t)
		agree(t, a, b, c, x)
		converse(t, a, b, c, x)
	})
}

func TestDialOutHostsRenewExpiredCertificates(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var asleep atomic.Int64
		clock := func(c *Config) { c.Now = func() time.Time { return time.Now().Add(time.Duration(asleep.Load())) } }
		a := newEncrypted(t, "a", clock)
		x := newHostAt(t, "x", newHome(), 10, clock).dialOut(t, Worker, a)

		x.close(t)
		asleep.Store(int64(100 * 24 * time.Hour))
		x.open(t)
		agree(t, a, x)
		talk(t, a, x)
	})
}

func TestDialOutHostsLeaveAndAreRemoved(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := newEncrypted(t, "a")
		x, y := newHostAt(t, "x", newHome(), 10).dialOut(t, Manager, a), newHostAt(t, "y", newHome(), 10).dialOut(t, Worker, a)
		talk(t, a, x, y)

		if err := a.Membership.Remove(t.Context(), "y", true); err != nil {
			t.Fatal(err)
		}
		pass(2 * time.Second)
		if _, err := streamSay.Open(t.Context(), y.Peers, x.id(), 1); err == nil || a.via(y) != "" || x.via(y) != "" {
			t.Errorf("a removed host is still connected: %v", err)
		}
		eventually(t, "y is told", func() bool { return strings.Contains(y.Peers.Refused(), "not a member") })

		if err := x.Membership.Leave(t.Context(), false); err != nil {
			t.Fatal(err)
		}
		eventually(t, "a is alone", func() bool { return a.roles() == "a:manager" })
	})
}
