package e2e

import (
	"context"
	"os"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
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

// TestAttachAfterAQuickCommand does as compose 1, which attaches only after the start. The daemon is held before it records the start,
// so the command has ended while the container counts as running.
func TestAttachAfterAQuickCommand(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := breakable(t)
	h := start(t, l, "host1")
	p := apiClient{t, h}
	p.create("quick", `"Cmd":["sh","-c","echo hi; printf ho; exit 3"]`)
	id := strings.TrimSpace(h.MustMinictl("inspect", "-f", "{{.Id}}", "quick"))

	arm(t, h, "began wait")
	starting := h.Start(built(t, "minictl"), "start", "quick")
	l.Eventually(patient, func() error {
		pid, err := os.ReadFile(h.Path("/run/minictl/containerd/io.containerd.runtime.v2.task/minictl/" + id + "/init.pid"))
		if err != nil {
			return err
		}
		if _, err := os.Stat(h.Path("/proc/" + string(pid))); err == nil {
			return errf("the command has not ended")
		}
		return nil
	})

	stream := p.send("POST /containers/quick/attach?stream=1&stdout=1&logs=False", "")
	disarm(t, h)
	wantMatch(t, "the output", p.read(stream), `(?s)^200 .{8}hi\n.{8}ho$`)
	p.want("GET /containers/quick/json", "", `"Status":"exited".*"ExitCode":3`)
	if code, err := starting.Wait(patient); code != 0 || err != nil {
		t.Errorf("start: exit %d, %v", code, err)
	}
}
