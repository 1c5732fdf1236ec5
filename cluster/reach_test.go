package cluster

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/transport"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/testing/memnet"
)

// natHost is a host at 192.168.1.10 behind a router of its own, whose public address is 203.0.113.N.
type natHost struct {
	*host
	router *memnet.Router
}

func newNATHost(t *testing.T, name string, n byte, configure ...func(*Config)) natHost {
	t.Helper()
	own := netip.MustParseAddrPort("192.168.1.10:7946")
	r := lan.Router(netip.AddrFrom4([4]byte{203, 0, 113, n}), netip.MustParsePrefix("192.168.1.0/24"))

	h := newHost(t, name, append(configure, func(cfg *Config) { cfg.Network = r.Wire(own.Addr()) })...)
	h.addr = own
	return natHost{h, r}
}

func (h natHost) oneToOne() natHost {
	h.router.Forward(h.addr.Addr())
	return h
}

func (h natHost) public() netip.AddrPort { return netip.AddrPortFrom(h.router.Public(), ControlPort) }

// guessing returns the options of a join without --advertise-addr.
func (h *host) guessing(token string, via *host) JoinOptions {
	o := h.options(token, via)
	o.Guessed = true
	return o
}

// recordOf returns h's record as m has it.
func recordOf(m, h *host) Node {
	n, _ := m.local.Node(h.id())
	return n
}

// wantRefusedJoin checks that a join fails within five seconds with these words, and that nothing is left of it.
func wantRefusedJoin(t *testing.T, h, manager *host, o JoinOptions, words ...string) {
	t.Helper()
	began := time.Now()
	err := h.Membership.Join(t.Context(), o)
	if took := time.Since(began); err == nil || took > 5*time.Second {
		t.Fatalf("%s: %v after %v", h.cfg.Name, err, took)
	}

	for _, w := range words {
		if !strings.Contains(err.Error(), w) {
			t.Errorf("%q does not say %q", err, w)
		}
	}

	_, left, err := store.Get(t.Context(), manager.LocalStore.Store(), node.Key(h.id()), true)
	if left || err != nil || h.View.Clustered() {
		t.Errorf("%s has a record: %v, %v; is clustered: %v", h.cfg.Name, left, err, h.View.Clustered())
	}
}

// rewriteSelf changes h's own record, and waits until h has it back from the store.
func rewriteSelf(t *testing.T, h *host, change func(*Node)) {
	t.Helper()
	h.local.SetSelf(change)
	h.Announcer.Announce()
	pass(time.Second)
}

func TestOneToOneNAT(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := newNATHost(t, "a", 1).oneToOne(), newNATHost(t, "b", 2).oneToOne()
		if err := a.Membership.Init(t.Context(), InitOptions{Advertise: a.public(), Bind: a.addr, Encrypt: new(false)}); err != nil {
			t.Fatal(err)
		}

		o := b.guessing(a.token(t), a.host)
		o.Remote = a.public().String()
		if err := b.Membership.Join(t.Context(), o); err != nil {
			t.Fatal(err)
		}

		n := recordOf(a.host, b.host)
		if n.Addr != b.public() || n.Bind != b.addr || n.DataPath != b.public().Addr() || n.DataPathBind != b.addr.Addr() || n.DialOut {
			t.Errorf("b's record: %+v", n)
		}
		converse(t, a.host, b.host)

		b.close(t)
		b.open(t)
		eventually(t, "b is back", func() bool { return a.alive() == "a b" && b.alive() == "a b" })
	})
}

// DHCP changes the private address, and the public one stays.
func TestNewLeaseBehindNAT(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := newHost(t, "a")
		at, public := carded(t, a), netip.MustParseAddrPort("203.0.113.1:8000")
		if err := a.Membership.Init(t.Context(), InitOptions{Advertise: public, Bind: a.addr}); err != nil {
			t.Fatal(err)
		}

		a.addr = freeAddr()
		at.set("eth0", a.addr.Addr())
		eventually(t, "a follows", func() bool { return a.View.Self().Bind == a.addr && a.Peers.Session() != nil })

		if n := a.View.Self(); n.Addr != public || n.DataPath != public.Addr() || n.DataPathBind != a.addr.Addr() {
			t.Errorf("a's record: %+v", n)
		}
	})
}

// deafWire loses what arrives by UDP.
type deafWire struct{ transport.Network }

func (w deafWire) Listen(ctx context.Context, addr netip.AddrPort) (net.Listener, net.PacketConn, error) {
	l, packets, err := w.Network.Listen(ctx, addr)
	return l, deafSocket{packets}, err
}

type deafSocket struct{ net.PacketConn }

func (s deafSocket) ReadFrom(b []byte) (int, net.Addr, error) {
	for {
		if _, _, err := s.PacketConn.ReadFrom(b); err != nil {
			return 0, nil, err
		}
	}
}

// walledWire cannot open connections to one address.
type walledWire struct {
	transport.Network
	to netip.AddrPort
}

func (w walledWire) Dial(ctx context.Context, from netip.Addr, to string) (net.Conn, error) {
	if to == w.to.String() {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return w.Network.Dial(ctx, from, to)
}

func TestJoinThatCannotWork(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := pair(t)
		token := a.token(t)

		home := newNATHost(t, "home", 1)
		wantRefusedJoin(t, home.host, a, home.guessing(token, a), "a cannot reach home, which is behind NAT, at 203.0.113.1 on TCP port 7946",
			"forward ports 7946 (tcp and udp) and 4789 (udp) to 192.168.1.10", "minictl cluster update --encrypt")
		wantRefusedJoin(t, home.host, a, home.options(token, a), "a cannot reach home at 192.168.1.10 on TCP port 7946", "come from 203.0.113.1")

		o := home.options(token, a)
		o.DialOut = true
		wantRefusedJoin(t, home.host, a, o, "minictl cluster update --encrypt")

		deaf := newHost(t, "deaf", func(cfg *Config) { cfg.Network = deafWire{cfg.Network} })
		wantRefusedJoin(t, deaf, a, deaf.guessing(token, a), fmt.Sprintf("a cannot reach deaf at %s on UDP port 7946", deaf.addr.Addr()))

		typo := newHost(t, "typo")
		o = typo.options(token, a)
		o.Advertise, o.Bind = b.addr, typo.addr
		wantRefusedJoin(t, typo, a, o, "something else answers there", "Check --advertise-addr")

		walled := newHost(t, "walled", func(cfg *Config) { cfg.Network = walledWire{cfg.Network, a.addr} })
		wantRefusedJoin(t, walled, a, walled.options(token, a), "no member of a cluster answers at "+a.addr.String())
		wantRefusedJoin(t, walled, a, walled.options(token, b), fmt.Sprintf("walled cannot reach the manager a at %s on TCP port 7946", a.addr.Addr()))

		far := newHost(t, "far")
		lan.Change(func(cuts map[memnet.Link]bool) { cuts[memnet.Link{a.addr.Addr(), far.addr.Addr()}] = true })
		wantRefusedJoin(t, far, a, far.options(token, b), fmt.Sprintf("a cannot reach far at %s on TCP port 7946", far.addr.Addr()), "although b can")
	})
}

func TestManagerAdvertisesItsPrivateAddress(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := newNATHost(t, "a", 1).oneToOne(), newHost(t, "b")
		a.init(t)

		o := b.guessing(a.token(t), a.host)
		o.Remote = a.public().String()
		wantRefusedJoin(t, b, a.host, o, "b cannot reach a at 192.168.1.10 on TCP port 7946", "--advertise-addr 203.0.113.1")
	})
}

// countingWire counts the connections that a host tries to open to others than the test's hosts.
type countingWire struct {
	transport.Network
	dials *atomic.Int32
}

func (w countingWire) Dial(ctx context.Context, from netip.Addr, to string) (net.Conn, error) {
	if !strings.HasPrefix(to, "127.") {
		w.dials.Add(1)
	}
	return w.Network.Dial(ctx, from, to)
}

func TestDialBackSparesThirdParties(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var dials atomic.Int32
		a, b := newHost(t, "a", func(cfg *Config) { cfg.Network = countingWire{cfg.Network, &dials} }), newHost(t, "b")
		a.init(t)

		o := b.options(a.token(t), a)
		o.Advertise, o.Bind = netip.MustParseAddrPort("224.0.0.1:7946"), b.addr
		wantRefusedJoin(t, b, a, o, "no other host can use such an address")

		o.Advertise = netip.MustParseAddrPort("198.51.100.1:7946")
		for range 34 {
			wantRefusedJoin(t, b, a, o, "cannot reach")
		}
		if n := dials.Load(); n != 32 {
			t.Errorf("%d connections", n)
		}

		b.join(t, a) // at the address that it comes from
	})
}

// wantDialOut checks that a join without flags makes h a host that only dials out, within a second.
func wantDialOut(t *testing.T, h natHost, token string, via *host) {
	t.Helper()
	began := time.Now()
	if err := h.Membership.Join(t.Context(), h.guessing(token, via)); err != nil {
		t.Fatal(err)
	}

	if n, took := recordOf(via, h.host), time.Since(began); !n.DialOut || n.Addr != h.addr || n.Bind.IsValid() || took > time.Second {
		t.Errorf("after %v: %+v", took, n)
	}
}

func TestWhoMayOnlyDialOut(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := managers(t, 1)[0]
		w := newWorker(t, "w", a)
		one, two := newNATHost(t, "one", 1), newNATHost(t, "two", 2)
		witness := newNATHost(t, "witness", 3, func(cfg *Config) { cfg.Witness = true })

		rewriteSelf(t, w, func(n *Node) { n.Tunnel.Encrypted = true })
		wantRefusedJoin(t, one.host, a, one.guessing(a.workerToken(t), a), "--encrypt") // a worker's word does not count
		wantDialOut(t, witness, a.token(t), a)

		rewriteSelf(t, a, func(n *Node) { n.Tunnel.Encrypted = true })
		wantDialOut(t, one, a.workerToken(t), a)
		wantDialOut(t, two, a.workerToken(t), a)
	})
}

func TestPublicAddressChanges(t *testing.T) {
	for _, role := range []Role{Manager, Worker} {
		bubble(t, func(t *testing.T) {
			a, b := managers(t, 1)[0], newNATHost(t, "b", 1).oneToOne()
			must(t, encrypt(t, a, false))
			token, _, err := a.Trust.Token(t.Context(), role, false)
			if err := cmp.Or(err, b.Membership.Join(t.Context(), b.guessing(token, a))); err != nil {
				t.Fatal(err)
			}

			b.close(t)
			b.router.SetPublic(netip.MustParseAddr("203.0.113.2"))
			b.open(t)

			within(t, 20*time.Second, "a has the new address", func() bool {
				n := recordOf(a, b.host)
				return n.Addr == b.public() && n.DataPath == b.public().Addr() && n.Bind == b.addr
			})
			eventually(t, "both are alive", func() bool { return a.alive() == "a b" && b.alive() == "a b" })
		})
	}
}

// detourWire opens connections through another router than the one that it listens behind.
type detourWire struct {
	transport.Network
	out transport.Network
}

func (w detourWire) Dial(ctx context.Context, from netip.Addr, to string) (net.Conn, error) {
	return w.out.Dial(ctx, from, to)
}

// passOn pipes the connections that l accepts to h.
func passOn(l net.Listener, h natHost) {
	for {
		in, err := l.Accept()
		if err != nil {
			return
		}

		out, err := h.router.Wire(h.addr.Addr()).Dial(context.Background(), netip.Addr{}, h.addr.String())
		if err != nil {
			in.Close()
			continue
		}
		for _, ends := range [][2]net.Conn{{in, out}, {out, in}} {
			go func() { io.Copy(ends[0], ends[1]); ends[0].Close() }()
		}
	}
}

func TestPublicAddressStays(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := managers(t, 1)[0], newNATHost(t, "b", 1).oneToOne()
		must(t, encrypt(t, a, false))
		if err := b.Membership.Join(t.Context(), b.guessing(a.token(t), a)); err != nil {
			t.Fatal(err)
		}
		was := b.public()

		b.close(t)
		other := lan.Router(netip.MustParseAddr("203.0.113.2"), netip.MustParsePrefix("192.168.1.0/24"))
		detour := other.Forward(b.addr.Addr()).Wire(b.addr.Addr())
		l, _, err := detour.Listen(t.Context(), b.addr)
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		go passOn(l, b)

		b.cfg.Network = detourWire{b.cfg.Network, detour}
		b.open(t)

		stays := func(why string) {
			t.Helper()
			if pass(30 * time.Second); b.View.Self().Addr != was {
				t.Fatalf("b has moved to %s although %s", b.View.Self().Addr, why)
			}
		}
		stays("the old address works, too")

		l.Close()
		b.router.SetPublic(netip.MustParseAddr("203.0.113.3"))
		stays("the new address does not lead to it")
	})
}
