package e2e

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// disguiseRunc returns a function that makes a host's runc claim a version.
func disguiseRunc(t *testing.T, h *lab.Host) (claim func(version string)) {
	t.Helper()
	runc, err := exec.LookPath("runc")
	if err != nil {
		t.Fatal(err)
	}

	h.UseRunc()
	h.MustRun("cp", runc, "/run/runc-real")
	return func(version string) {
		wrapper := "/run/runc-" + version
		script := "#!/bin/sh\n[ \"$1\" = --version ] || exec /run/runc-real \"$@\"\necho runc version " + version + "\n"
		if err := os.WriteFile(h.Path(wrapper+".txt"), []byte(script), 0o600); err != nil {
			t.Fatal(err)
		}

		h.MustRun("install", wrapper+".txt", wrapper) // a child of this process may have inherited the open file, and keep it busy
		h.MustRun("mount", "--bind", wrapper, runc)
	}
}

// wantGreen checks that the terminal, the page, the metrics and doctor agree on a new cluster. An old runc is one note,
// until it is replaced.
func wantGreen(t *testing.T, l *lab.Lab, manager, worker *lab.Host) {
	t.Helper()
	onManager, onWorker := disguiseRunc(t, manager), disguiseRunc(t, worker)
	onManager("1.1.5+ds1")
	onWorker("1.1.15+ds1")

	const well = `All is well: 2 hosts up, no containers running`
	const note = `A malicious .* runc 1\.1\.15 on host2, and 1\.1\.5 on host1\.`
	const wayOut = `If the distribution has no update, .* /usr/local/sbin/runc`
	awaitPrinted(l, manager, "cluster status", `^`+well+`\n\n- Note: `+note+`.*\n  `+wayOut+`.*\n\nNODE `)
	awaitPrinted(l, worker, "cluster status", `^All is well on this worker`)
	pageSays(t, l, manager, well+` .* Notes note `+note+`.* `+wayOut)
	l.Eventually(patient, func() error { // as in the status, a busy worker is missed for a moment
		const want = `minictl_findings{severity="error"} 0\n.*"note"} 1\n.*"warning"} 0\n`
		if got := fetch(t, manager, "http://127.0.0.1:9323/metrics"); !regexp.MustCompile(want).MatchString(got) {
			return errf("want /%s/ in:\n%s", want, got)
		}
		return nil
	})
	awaitPrinted(l, manager, "doctor", `\n\nNothing is wrong\.\n$`)
	wantMatch(t, "info", worker.MustMinictl("info", "-f", "{{.Warnings}}"), `runc 1\.1\.15.*CVE-2025-52881.* `+wayOut)

	awaitPrinted(l, manager, "cluster status", `Without \w+, nothing is deployed, replaced .*\n.* even minictl service ls would stop`)
	fails(t, worker, 1, `manager`, "service", "ls")

	onManager("1.3.6")
	onWorker("1.3.3") // its only flaw is a limited one
	wantMatch(t, "info", worker.MustMinictl("info", "-f", "{{.Warnings}}"), `runc 1\.3\.3 .* limited write access`)
	awaitPrinted(l, manager, "cluster status", `^`+well+`\n\nNODE `)
}

// TestDoctorVerdict begins with a new cluster, and then makes problems that no probe explains. Doctor must have a finding on a manager,
// a worker and a witness, in a trace, and in JSON.
func TestDoctorVerdict(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	l.UseDisks()
	manager, worker, witness := start(t, l, "host1", "--metrics-addr", "127.0.0.1:9323"), start(t, l, "host2"), l.Host("third")
	manager.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	joinWorker(t, manager, worker)
	wantGreen(t, l, manager, worker)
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
	says(manager, "doctor", 2, `\n\nService web lacks replicas\.\nService web has 0 of 1 replica: .*\nType:\n\n    minictl service ps --no-trunc web\n$`)
	says(manager, "doctor --json", 2, `"Code": "replica-missing"`)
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
