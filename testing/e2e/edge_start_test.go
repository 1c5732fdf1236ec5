package e2e

import (
	"strings"
	"testing"
)

// TestProxyHoldsNothingUp looks at what no single request shows: the proxy's ports in TIME_WAIT, and the start of the next daemon.
func TestProxyHoldsNothingUp(t *testing.T) {
	t.Parallel()
	s := newPlainSite(t)
	s.l.UseDaemon(built(t, "minictl-failpoint"))
	h := s.l.Host("host1")
	h.Daemon()
	loadImages(t, h)
	s.run(h, "cluster init --advertise-addr eth0")
	s.create(h, "")
	s.answers(h)

	pid := strings.TrimSpace(s.run(h, "inspect -f {{.State.Pid}} "+s.proxy(h)))
	wantMatch(t, "the proxy's setting", h.MustRun("nsenter", "-t", pid, "-n", "cat", "/proc/sys/net/ipv4/tcp_tw_reuse"), `^1\b`)

	// Without the timeout, a start that waits for the proxy before the supervisor runs never ends.
	h.StopDaemon()
	arm(t, h, "proxy-timeout")
	h.RestartDaemon()
	disarm(t, h)
	s.answersNow("with the next daemon", h)
}
