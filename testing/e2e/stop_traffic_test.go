package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// TestStopAtAnyMomentKeepsTraffic stops a daemon at ever later moments of its start and its first repairs. The kernel and the
// proxy must then carry all traffic without it.
func TestStopAtAnyMomentKeepsTraffic(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	h1, h2 := pair(t, l)
	visitor := l.Client("visitor")

	const serve = "echo v1 > /index.html; exec httpd -f -h /"
	h1.MustMinictl("network", "create", "-d", "overlay", "--attachable", "ov")
	h2.MustMinictl("run", "-d", "--init", "--name", "plain", "--network", "ov", "-p", "8081:80", "busybox", "sh", "-c", serve)
	h1.MustMinictl("service", "create", "-q", "--name", "web", "--constraint", "node.hostname==host1", "--network", "ov", "-p", "8080:80",
		"--label", "io.minictl.routes=http://web.internal:80", "busybox", "sh", "-c", serve)
	plain := strings.TrimSpace(h2.MustMinictl("inspect", "-f", "{{.NetworkSettings.Networks.ov.IPAddress}}", "plain"))

	wantTraffic := func() {
		t.Helper()
		awaitPort(t, l, visitor, h2, 8080, true)
		awaitPort(t, l, visitor, h2, 8081, true)
		l.Eventually(soon, func() error {
			site, errOut, _ := visitor.Run(t.Context(), "curl", "-sS", "-m", "2", "-H", "Host: web.internal", "http://"+h2.Addr().String())
			if site != "v1\n" {
				return errf("the route answers %q %s", site, errOut)
			}
			if out, errOut, _ := h1.Minictl("service", "exec", "web", "timeout", "2", "wget", "-qO-", "http://"+plain); out != "v1\n" {
				return errf("the overlay answers %q %s", out, errOut)
			}
			return nil
		})
	}
	wantTraffic()
	proxy := h2.MustMinictl(strings.Fields(listProxy)...)
	h2.StopDaemon()

	program, err := lab.Binary()
	if err != nil {
		t.Fatal(err)
	}
	for seconds := 0.01; seconds < 3; seconds *= 1.1 {
		const obeyed = 124 // timeout's exit code, unless it had to kill
		delay := fmt.Sprintf("%.3fs", seconds)
		_, log, code := h2.Run(t.Context(), "timeout", "--foreground", "--kill-after=2m", delay, program, "daemon", "--disk-threshold=99")
		t.Logf("SIGTERM after %s:\n%s", delay, log)
		if code != obeyed {
			t.Fatalf("exit code %d, want %d", code, obeyed)
		}
		wantTraffic()
	}

	h2.RestartDaemon()
	wantTraffic()
	if now := h2.MustMinictl(strings.Fields(listProxy)...); now != proxy {
		t.Errorf("the proxy was %s, and is %s", proxy, now)
	}
}
