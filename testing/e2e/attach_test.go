package e2e

import (
	"context"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

// TestAttach attaches with pipes, where EOF ends the container, and on a terminal, where the detach keys leave it
// running.
func TestAttach(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h := start(t, l, "host1")
	bin, err := lab.Binary()
	if err != nil {
		t.Fatal(err)
	}

	for i, client := range [][]string{{bin}, {"docker", "-H", "unix://" + lab.Socket}} {
		run := func(input string, args ...string) (string, string, int) {
			return h.RunInput(context.Background(), input, append(client, args...)...)
		}
		talk, shell := "talk"+itoa(i), "shell"+itoa(i)
		if _, errOut, code := run("", "create", "-i", "--name", talk, "busybox", "sh", "-c", "cat; echo over >&2; exit 5"); code != 0 {
			t.Fatal(errOut)
		}
		h.MustMinictl("start", talk)
		if out, errOut, code := run("one\ntwo\n", "attach", talk); out != "one\ntwo\n" || errOut != "over\n" || code != 5 {
			t.Errorf("%v: attach gave %q, %q, code %d", client, out, errOut, code)
		}
		if _, errOut, code := run("", "attach", talk); code != 1 || !strings.Contains(errOut, "cannot attach to a stopped container, start it first") {
			t.Errorf("%v: attach to what has ended: %q, code %d", client, errOut, code)
		}

		h.MustMinictl("run", "-dit", "--name", shell, "busybox", "sh")
		tty := h.TTY(append(client, "attach", "--detach-keys", "ctrl-a,d", shell)...)
		tty.Type("until stty size | grep -q '24 80'; do usleep 20000; done; echo si''zed\r") // the shell learns it a little later
		tty.Expect("sized", soon)
		resize(tty, client[0], 40, 100)
		tty.Type("\x01d")
		if code, err := tty.Wait(soon); err != nil || code != 0 && code != 1 { // docker reports a detach as an error
			t.Errorf("%v: detached with code %d, %v", client, code, err)
		}

		if got := h.MustMinictl("inspect", "-f", "{{.State.Status}}", shell); got != "running\n" {
			t.Errorf("%v: after detaching it is %s", client, got)
		}
	}
}
