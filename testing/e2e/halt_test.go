package e2e

import (
	"slices"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

// TestHalt checks that a host shutdown stops containers gracefully, even if the daemon has exited, and that restart
// policies apply at the next boot.
func TestHalt(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h := start(t, l, "host1")
	obeys := func(signal, code string) string {
		return "trap 'exit " + code + "' " + signal + "; echo trapped; while :; do sleep 60 & wait $!; done"
	}

	for _, c := range []struct{ name, flags, script string }{
		{"db", "--restart unless-stopped --stop-signal USR1", obeys("USR1", "0")},
		{"web", "--restart always", obeys("TERM", "0")},
		{"paused", "--restart always", obeys("TERM", "3")},
		{"failing", "--restart on-failure", obeys("TERM", "4")},
		{"done", "--restart on-failure", obeys("TERM", "0")},
		{"plain", "", obeys("TERM", "5")},
		{"deaf", "--stop-timeout 1", "trap '' TERM; echo trapped; sleep 600"},
		{"stopped", "--restart unless-stopped", obeys("TERM", "0")},
		{"spent", "--rm", obeys("TERM", "0")},
	} {
		h.MustMinictl(slices.Concat([]string{"run", "-d", "--name", c.name}, strings.Fields(c.flags), []string{"busybox", "sh", "-c", c.script})...)
		awaitPrinted(l, h, "logs "+c.name, `trapped`) // until then the kernel drops a signal to process 1
	}

	h.MustMinictl("stop", "stopped")
	h.MustMinictl("pause", "paused")

	for _, when := range []string{"by its daemon", "without a daemon"} {
		if when == "by its daemon" {
			h.MustMinictl("daemon", "--halt")
			if code, err := h.Running().Wait(soon); code != 0 || err != nil {
				t.Errorf("the daemon ended with %d, %v", code, err)
			}
			h.StopDaemon()
		} else {
			h.KillDaemon()
			h.MustMinictl("daemon", "--halt")
		}
		if left := h.Snapshot().String(); strings.Contains(left, "sleep") {
			t.Errorf("%s: left running:\n%s", when, left)
		}

		h.Halt()
		h.Boot()
		h.Daemon()
		want := []string{"db Up", "deaf Exited (137)", "done Exited (0)", "failing Up", "paused Up", "plain Exited (5)", "stopped Exited (0)", "web Up"}
		l.Eventually(soon, func() error {
			var got []string
			for line := range strings.Lines(h.MustMinictl("ps", "-a", "--format", "{{.Names}} {{.Status}}")) {
				name, status, _ := strings.Cut(line, " ")
				status, _, _ = strings.Cut(status, ") ")
				if strings.HasPrefix(status, "Up") {
					status = "Up"
				} else {
					status += ")"
				}
				got = append(got, name+" "+status)
			}

			if slices.Sort(got); !slices.Equal(got, want) {
				return errf("%s, after the boot: %q, want %q", when, got, want)
			}
			return nil
		})
	}
}
