package e2e

import (
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

// TestFastPath switches the fast path off and on under running containers, beside a host that never has it.
func TestFastPath(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h1, h2 := start(t, l, "host1", "--fast-path"), start(t, l, "host2", "--fast-path=false")
	join(t, h1, h2)

	id := h1.MustMinictl("network", "create", "-d", "overlay", "ov")
	for name, h := range map[string]*lab.Host{"here": h1, "near": h1, "far": h2} {
		h.MustMinictl("run", "-d", "--name", name, "--network", "ov", "busybox", "sleep", "1h")
	}

	pid := strings.TrimSpace(h1.MustMinictl("inspect", "-f", "{{.State.Pid}}", "here"))
	others := []ifaceAddrs{addrsOf(t, h1, "near", "eth0"), addrsOf(t, h2, "far", "eth0")}

	// A promiscuous bridge receives a copy of each frame that it forwards.
	namespace := "1-" + id[:10]
	h1.MustRun("ip", "-n", namespace, "link", "set", "br0", "promisc", "on")
	bridged := func() int {
		stats := h1.MustRun("ip", "netns", "exec", namespace, "cat", "/proc/self/net/dev")
		n, _ := strconv.Atoi(regexp.MustCompile(`br0: *(\d+)`).FindStringSubmatch(stats)[1])
		return n
	}

	wantPath := func(when string, fast bool) {
		t.Helper()
		for _, to := range others {
			before := bridged()
			h1.MustRun("nsenter", "-t", pid, "-n", "busybox", "ping", "-c", "1", "-s", "9000", to.ip.String())
			if n := bridged() - before; fast && n >= 9000 || !fast && n < 2*9000 {
				t.Errorf("%s: %d bytes of a ping to %s have crossed the bridge", when, n, to.ip)
			}
		}
	}

	wantMatch(t, "info", h1.MustMinictl("info"), `(?m)^ Overlay Fast Path: on$`)
	wantMatch(t, "info", h2.MustMinictl("info"), `(?m)^ Overlay Fast Path: off$`)
	wantMatch(t, "docker info", h1.MustDocker("info", "-f", "{{.SystemStatus}}"), `Overlay Fast Path on`)
	wantPath("at first", true)

	h1.KillDaemon()
	wantPath("without a daemon", true)

	h1.Daemon("--fast-path=false")
	wantPath("switched off", false)

	h1.StopDaemon()
	h1.Daemon("--fast-path")
	wantPath("switched on", true)
}
