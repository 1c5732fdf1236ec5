package firewall

import (
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/minictl/minictl/netdriver/netdrivertest"
	"github.com/minictl/minictl/netdriver/nl"
)

// addIPv6 gives c1 and the client IPv6 addresses, between which the host forwards.
func (l *lab) addIPv6() {
	l.sysctl("net/ipv6/conf/all/disable_ipv6", "0")
	l.sysctl("net/ipv6/conf/all/forwarding", "1")
	for _, side := range []struct{ name, link, prefix string }{{"c1", "br-a", "fd00:a::"}, {"client", "pclient", "2001:db8::"}} {
		enter(l.t, l.path(side.name), func() error { return nl.SetSysctl("net/ipv6/conf/eth0/disable_ipv6", "0") })
		l.run("ip addr add " + side.prefix + "1/64 nodad dev " + side.link)
		netdrivertest.MustRun(l.t, l.path(side.name), "ip addr add "+side.prefix+"2/64 nodad dev eth0")
		netdrivertest.MustRun(l.t, l.path(side.name), "ip -6 route add default via "+side.prefix+"1")
	}

	dualStack := bridgeA
	dualStack.Subnets = prefixes("172.18.0.0/16", "fd00:a::/64")
	l.ok(l.fw.SetBridge(l.t.Context(), dualStack))
}

func TestOutsideBlocked(t *testing.T) {
	l := newLab(t)
	l.addIPv6()
	l.serve("client", "tcp", "192.0.2.9:25")
	l.serve("client", "tcp", "[2001:db8::2]:25")
	l.serve("client", "udp", "192.0.2.9:514")
	l.serve("c1", "tcp", "172.18.0.2:80")
	l.serve("c1", "tcp", "[fd00:a::2]:80")
	l.ok(l.fw.SetPorts(t.Context(), "c1", []Port{
		{Proto: "tcp", HostPort: 8080, Target: netip.MustParseAddrPort("172.18.0.2:80"), Bridge: "br-a"},
		{Proto: "tcp", HostPort: 8080, Target: netip.MustParseAddrPort("[fd00:a::2]:80"), Bridge: "br-a"},
	}))
	want := func(answer, from, network, addr string) {
		t.Helper()
		l.expect(t, answer, func() string { return l.ask(from, network, addr) })
	}
	want("client saw 2001:db8::1", "c1", "tcp", "[2001:db8::2]:25")

	var open net.Conn
	enter(t, l.path("c1"), func() (err error) {
		open, err = net.DialTimeout("udp", "192.0.2.9:514", time.Minute)
		return err
	})
	defer open.Close()
	askOpen := func() string { return outcome(exchange(open, "udp")) }
	l.expect(t, "client saw 192.0.2.1", askOpen)

	l.ok(l.fw.SetOutsideBlocked(t.Context(), true))
	l.expect(t, "refused", askOpen)
	want("refused", "c1", "tcp", "192.0.2.9:25")
	want("refused", "g1", "tcp", "192.0.2.9:25")
	want("refused", "c1", "tcp", "[2001:db8::2]:25")
	want("c1 saw 172.18.0.3", "c2", "tcp", "172.18.0.2:80")
	want("c1 saw 172.19.0.2", "g1", "tcp", "192.0.2.1:8080")
	want("c1 saw 192.0.2.9", "client", "tcp", "192.0.2.1:8080")
	want("c1 saw 2001:db8::2", "client", "tcp", "[2001:db8::1]:8080")

	if diff, err := l.fw.Repair(t.Context()); diff != "" || err != nil {
		t.Errorf("the rules were not recognised: %s, %v", diff, err)
	}
	l.run("nft flush chain inet minictl to_outside")
	_, err := l.fw.Repair(t.Context())
	l.ok(err)
	want("refused", "c1", "tcp", "192.0.2.9:25")

	l.ok(l.fw.SetOutsideBlocked(t.Context(), false))
	want("client saw 192.0.2.1", "c1", "tcp", "192.0.2.9:25")
}
