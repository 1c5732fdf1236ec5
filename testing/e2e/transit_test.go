package e2e

import (
	"context"
	"errors"
	"syscall"
	"testing"
	"time"

	"github.com/minictl/minictl/testing/lab"
)

// TestHostIsNoRouter has a neighbour on the host's link connect to a private machine behind the host.
func TestHostIsNoRouter(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h, neighbour := l.Host("host1"), l.Client("neighbour")
	h.MustRun("sh", "-ec", `echo net.ipv4.ip_forward=0 >/etc/sysctl.conf; echo 0 >/proc/sys/net/ipv4/ip_forward
ip netns add private; ip link add eth1 up type veth peer name eth0 netns private; ip addr add 10.77.0.1/24 dev eth1
ip -n private addr add 10.77.0.2/24 dev eth0; ip -n private link set eth0 up; ip -n private route add default via 10.77.0.1`)
	neighbour.MustRun("ip", "route", "add", "10.77.0.0/24", "via", h.Addr().String())

	// Nothing listens there, so the private machine answers with a reset.
	isReached := func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		defer cancel()
		_, err := neighbour.Dial(ctx, "tcp", "10.77.0.2:80")
		return errors.Is(err, syscall.ECONNREFUSED)
	}
	awaitReached := func(when string) {
		t.Helper()
		l.Eventually(soon, func() error {
			if !isReached() {
				return errf("%s, the neighbour does not reach the private machine", when)
			}
			return nil
		})
	}

	h.Daemon()
	loadImages(t, h)
	h.MustMinictl("run", "--rm", "busybox", "ping", "-c1", "10.77.0.2")
	if isReached() {
		t.Error("the neighbour reaches the private machine")
	}
	wantMatch(t, "doctor", h.MustMinictl("doctor"), `(?s)packets\s+from\s+eth0\s+to\s+eth1.*ip-forward-no-drop`)

	h.StopDaemon()
	h.Daemon("--ip-forward-no-drop")
	awaitReached("with ip-forward-no-drop")

	h.StopDaemon()
	h.Daemon()
	if isReached() {
		t.Error("after a restart, the neighbour reaches the private machine")
	}

	// A VPN is set up by its guide, and adds its rules.
	h.MustRun("sh", "-ec", "echo net.ipv4.ip_forward=1 >/etc/sysctl.conf; nft add table ip vpn")
	awaitReached("with the line in sysctl.conf")
}
