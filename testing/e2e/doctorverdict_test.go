package e2e

import (
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

// TestDoctorVerdict makes problems that no probe explains. Doctor must have a finding on a manager, a worker and a witness, in a trace,
// and in JSON.
func TestDoctorVerdict(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	l.UseDisks()
	manager, worker, witness := start(t, l, "host1"), start(t, l, "host2"), l.Host("third")
	manager.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	joinWorker(t, manager, worker)
	witness.Witness("--join", manager.Addr().String(), "--token", strings.TrimSpace(manager.MustMinictl("cluster", "token", "-q")))

	manager.MustMinictl("network", "create", "-d", "overlay", "shop")
	for _, name := range []string{"app", "db"} {
		manager.MustMinictl("run", "-d", "--name", name, "--network", "shop", "busybox", "sleep", "6000")
	}

	says := func(h *lab.Host, command string, code int, pattern string) {
		t.Helper()
		l.Eventually(patient, func() error {
			out, errOut, got := h.Minictl(strings.Fields(command)...)
			if got != code || !regexp.MustCompile(pattern).MatchString(out) {
				return errf("%s on %s: exit %d, want %d and %s:\n%s%s", command, h.Name(), got, code, pattern, out, errOut)
			}
			return nil
		})
	}
	says(witness, "doctor", 0, `\n\nNothing is wrong\.\n$`)

	createReplicas(t, manager, "--name web --constraint node.hostname==nowhere", "httpd -f")
	says(manager, "doctor", 2, `\n\nService web has 0 of 1 replica: .*\nType:\n\n    minictl service ps --no-trunc web\n$`)
	says(manager, "doctor --json", 2, `"Kind": "replica-missing"`)
	says(manager, "doctor app db", 1, `from app to db +ok.*\n\nThese checks have passed, but the cluster has a problem\. Service web has 0 of 1`)
	for _, h := range []*lab.Host{worker, witness} {
		says(h, "doctor", 1, `\n\nThe manager host1 knows of a problem .*\nType on host1:\n\n    minictl doctor\n$`)
	}

	manager.MustMinictl("service", "rm", "web")
	wantMatch(t, "right after the cure", manager.MustMinictl("doctor"), `Nothing is wrong`)
	says(worker, "doctor", 0, `No problem was found`)

	// The kernel of a daemon that hangs still accepts connections.
	if err := worker.Running().Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	defer worker.KillDaemon()
	says(manager, "cluster status", 0, `1 of 2 hosts down`)
	says(manager, "doctor app db", 1, `the cluster has a problem\. .*host2`)
	says(manager, "doctor", 2, `\n\n.*host2.* Doctor has not found the cause\. host2 accepts connections, but did not answer .*\nRead the daemon's log on host2.*\n$`)
}
