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
		{"h1", "127.0.0.1:80", firewall.RelaySource4},
		{"h2", "127.0.0.1:80", firewall.RelaySource4},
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
