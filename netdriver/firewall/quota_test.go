package firewall

import (
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/netdrivertest"
	"github.com/minictl/minictl/netdriver/nl"
)

// TestShareListing checks the rules for sources over quota, and that a second daemon adopts them.
func TestShareListing(t *testing.T) {
	netdrivertest.NewNS(t)
	f := newFirewall(t)
	spent := addrs("172.18.0.2", "192.0.2.9", "fd00:1::2")
	spec := func(f *Firewall, b Bridge, s quota) {
		t.Helper()
		b.Subnets = prefixes("172.18.0.0/16", "fd00:1::/64")
		err := errors.Join(f.SetBridge(t.Context(), b), f.change(t.Context(), "share", func(w *spec) error { w.quota = s; return nil }))
		if err != nil {
			t.Fatal(err)
		}
	}
	spec(f, bridgeA, quota{capacity: 262144, spent: spent})
	golden(t, "share", listing(t))
	if diff, err := f.Repair(t.Context()); diff != "" || err != nil {
		t.Errorf("found %q, %v", diff, err)
	}

	_, capacity, err := conntrackUsage()
	if err != nil || capacity == 0 {
		t.Fatalf("%d places, %v", capacity, err)
	}
	spec(f, bridgeA, quota{capacity: capacity})
	before := handles(t)
	next := newFirewall(t)
	next.Hold()
	spec(next, bridgeA, quota{})
	if err := next.Sync(t.Context()); err != nil || handles(t) != before {
		t.Errorf("the next daemon has replaced the rules: %v", err)
	}

	spec(f, bridgeA, quota{})
	if without := listing(t); !strings.Contains(without, "chain publish") || strings.Contains(without, "pace4") {
		t.Errorf("without shares:\n%s", without)
	}
}

// handles lists the kernel's rules with their numbers, which change when a rule is replaced.
func handles(t *testing.T) string {
	return netdrivertest.MustRun(t, "", "nft -a list table inet minictl")
}

// TestCensus checks which containers and clients are found over quota, and that the host never is.
func TestCensus(t *testing.T) {
	of := func(n int, from, by string, proto uint8, assured bool) []nl.Connection {
		return slices.Repeat([]nl.Connection{{From: netip.MustParseAddr(from), By: netip.MustParseAddr(by), Proto: proto, Assured: assured}}, n)
	}

	const tcp, udp, c1, c2, client, web = unix.IPPROTO_TCP, unix.IPPROTO_UDP, "172.18.0.2", "172.18.0.3", "192.0.2.9", "198.51.100.1"
	for _, c := range []struct {
		what  string
		begun []nl.Connection
		free  int
		want  []netip.Addr
	}{
		{"a container alone, as many as are free", of(50, c1, web, udp, false), 50, nil},
		{"one more", of(51, c1, web, udp, false), 50, addrs(c1)},
		{"two, one of them quiet", slices.Concat(of(60, c1, web, tcp, true), of(10, c2, web, tcp, true)), 30, addrs(c1)},
		{"two loud ones", slices.Concat(of(40, c1, web, tcp, true), of(40, c2, web, tcp, true)), 20, addrs(c1, c2)},
		{"by IPv6", of(60, "fd00:1::2", "2001:db8::1", udp, false), 40, addrs("fd00:1::2")},
		{"a client of a published port", of(60, client, c1, tcp, true), 40, addrs(client)},
		{"addresses that may be made up", slices.Concat(of(30, client, c1, tcp, false), of(30, client, c1, udp, true)), 20, nil},
		{"one who has nothing to do with containers", of(60, client, web, tcp, true), 40, nil},
		{"the host, by a bridge's address and by its own", slices.Concat(of(30, "172.18.0.1", c1, tcp, true), of(30, "127.0.0.1", c1, tcp, true)), 20, nil},
		{"more than are looked at", slices.Concat(of(sampleSize*6/10, c1, web, udp, false), of(sampleSize, c2, web, udp, false)), sampleSize * 7 / 10, addrs(c1)},
	} {
		b := bridgeA
		b.Subnets = prefixes("172.18.0.0/16", "fd00:1::/64")
		n := newCensus([]Bridge{b})
		for _, one := range c.begun {
			if !n.count(one) {
				break
			}
		}
		if got, err := n.over(len(c.begun), c.free); err != nil || !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, %v, want %v", c.what, got, err, c.want)
		}
	}
}

// TestShares has a container, and then a client, exceed the quota. Their new connections are refused at once, while
// open ones and other sources are unaffected. They are admitted again when there is room.
func TestShares(t *testing.T) {
	l := newLab(t)
	for _, name := range []string{"c1", "c2", "client"} {
		l.serve(name, "tcp", ":80")
	}

	l.serve("client", "udp", "192.0.2.9:53")
	l.ok(l.fw.SetPorts(t.Context(), "c1", []Port{port("tcp", "", 8080, "172.18.0.2:80", "br-a")}))
	updateQuota := func(free int, want ...netip.Addr) {
		t.Helper()
		used, _, err := conntrackUsage()
		l.ok(err)
		_, err = l.fw.updateQuota(t.Context(), used, used+free)
		l.ok(err)
		if got := l.fw.OverQuota(); !slices.Equal(got, want) {
			t.Fatalf("%d connections, and room for %d: %v have spent their share, want %v", used, free, got, want)
		}
	}

	type ask struct{ from, network, to, want string }
	asks := func(list ...ask) {
		t.Helper()
		for _, a := range list {
			l.expect(t, a.want, func() string { return l.ask(a.from, a.network, a.to) })
		}
	}

	var held net.Conn
	l.ok(nl.Enter(l.path("c1"), func() (err error) {
		held, err = net.Dial("udp", "192.0.2.9:53")
		return err
	}))
	defer held.Close()

	says := func() string { return outcome(exchange(held, "udp")) }
	l.expect(t, "client saw 192.0.2.1", says)
	l.begin("c1", 100)
	updateQuota(1000)
	asks(ask{"c1", "tcp", "192.0.2.9:80", "client saw 192.0.2.1"})
	updateQuota(50, addrs("172.18.0.2")...)
	asks(ask{"c1", "tcp", "192.0.2.9:80", "refused"}, ask{"c1", "udp", "192.0.2.9:53", "refused"}, ask{"c1", "tcp", "172.18.0.1:80", "refused"},
		ask{"c2", "tcp", "192.0.2.9:80", "client saw 192.0.2.1"}, ask{"client", "tcp", "192.0.2.1:8080", "c1 saw 192.0.2.9"})
	l.expect(t, "client saw 192.0.2.1", says)
	updateQuota(1000)
	asks(ask{"c1", "tcp", "192.0.2.9:80", "client saw 192.0.2.1"})

	l.run("conntrack -F")
	for range 30 { // each is closed at once, and keeps its place
		asks(ask{"client", "tcp", "192.0.2.1:8080", "c1 saw 192.0.2.9"})
	}
	updateQuota(20, addrs("192.0.2.9")...)
	asks(ask{"client", "tcp", "192.0.2.1:8080", "refused"}, ask{"c2", "tcp", "192.0.2.1:8080", "c1 saw 172.18.0.1"}, ask{"host", "tcp", "192.0.2.1:8080", "c1 saw 192.0.2.1"})
	l.serve("host", "tcp", "0.0.0.0:7001")
	asks(ask{"client", "tcp", "192.0.2.1:7001", "host saw 192.0.2.9"}) // what the host itself offers is no container's
}

// begin has a container begin n connections.
func (l *lab) begin(name string, n int) {
	l.t.Helper()
	l.ok(nl.Enter(l.path(name), func() error {
		c, err := net.ListenUDP("udp4", nil)
		if err != nil {
			return err
		}
		defer c.Close()
		for i := range n {
			if _, err := c.WriteTo([]byte("?"), &net.UDPAddr{IP: net.IPv4(192, 0, 2, 9), Port: 10000 + i}); err != nil {
				return err
			}
		}
		return nil
	}))
}

// TestPace checks that the rate limit holds back one container between samples, and no other.
func TestPace(t *testing.T) {
	l := newLab(t)
	l.serve("client", "tcp", ":80")
	_, err := l.fw.updateQuota(t.Context(), 0, 16) // one a second, and two at once
	l.ok(err)
	l.begin("c1", 1000)
	if used, _, err := conntrackUsage(); err != nil || used > 500 {
		t.Errorf("%d connections are tracked, %v", used, err)
	}
	if diff, err := l.fw.Repair(t.Context()); diff != "" || err != nil {
		t.Errorf("found %q, %v", diff, err)
	}
	l.expect(t, "client saw 192.0.2.1", func() string { return l.ask("c2", "tcp", "192.0.2.9:80") })
}

// BenchmarkLook is what a look costs at a table that is more than half full.
func BenchmarkLook(b *testing.B) {
	l := newLab(b)
	l.begin("c1", 50_000)
	for b.Loop() {
		if _, err := l.fw.updateQuota(b.Context(), 50_000, 60_000); err != nil {
			b.Fatal(err)
		}
	}
}
