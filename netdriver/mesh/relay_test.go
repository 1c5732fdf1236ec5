package mesh

import (
	"net"
	"net/netip"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/firewall"
)

// asRelay connects as the daemon's relay does for another machine.
var asRelay = net.Dialer{Control: func(_, _ string, raw syscall.RawConn) error {
	return raw.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_PRIORITY, netdriver.RelayedPriority) // the answer shows a failure
	})
}}

// The lab's hosts have strict reverse path filters, and no default route.
func TestRelayedClientLooksForeign(t *testing.T) {
	l := newLab(t)
	l.state(1)

	for _, c := range []struct {
		from, to string
		want     netip.Addr
	}{
		{"h1", "172.18.0.5:8080", firewall.RelaySource4},
		{"h1", "[fd00:18::5]:8080", firewall.RelaySource6},
		{"h1", "127.0.0.6:80", firewall.RelaySource4},
		{"h2", "127.0.0.6:80", firewall.RelaySource4},
	} {
		for _, network := range []string{"tcp", "udp"} {
			dialer := asRelay
			dialer.Timeout = 30 * time.Second
			conn, said := l.dial(c.from, network, c.to, dialer)
			if said != "c1 saw "+c.want.String() {
				t.Fatalf("from %s to %s over %s: %s", c.from, c.to, network, said)
			}
			_ = conn.Close()
		}
	}
}

func TestPortOfOneFamily(t *testing.T) {
	l := newLab(t)
	client := l.hosts[3]

	for _, family := range []netdriver.Family{netdriver.IPv4, netdriver.IPv6} {
		l.family = family
		l.state(1)
		want4, want6 := "c1 saw "+client.Addr.String(), "refused"
		if family == netdriver.IPv6 {
			want4, want6 = "refused", "c1 saw "+client.Addr6.String()
		}
		for _, h := range l.hosts[:2] {
			l.expect("IPv4", "client", "tcp", netip.AddrPortFrom(h.Addr, 80).String(), want4)
			l.expect("IPv6", "client", "tcp", netip.AddrPortFrom(h.Addr6, 80).String(), want6)
		}
	}

	l.expect("the host itself", "h2", "tcp", "127.0.0.1:80", "refused")
	l.expect("the relay", "h2", "tcp", netip.AddrPortFrom(firewall.RelayEntrance, 80).String(), "c1 saw 10.0.0.12")
}
