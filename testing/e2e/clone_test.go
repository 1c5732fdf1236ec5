package e2e

import (
	"regexp"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/plugin"
	"github.com/minictl/minictl/testing/tier"
)

// clonedWorker returns an encrypted cluster whose worker runs a database, a client of it, and a clone of the worker that lacks the
// last row. The clone's daemon has not started.
func clonedWorker(t *testing.T, l *lab.Lab) (manager, worker, clone *lab.Host) {
	t.Helper()
	manager, worker = start(t, l, "host1"), start(t, l, "host2")
	manager.MustMinictl("cluster", "init", "--advertise-addr", "eth0", "--encrypt")
	joinWorker(t, manager, worker)

	manager.MustMinictl("network", "create", "-d", "overlay", "--attachable", "net")
	manager.MustMinictl("service", "create", "--name", "db", "--network", "net", "--constraint", "node.role==worker", "--stop-grace-period", "0s",
		"--mount", "source=data,target=/data", "busybox", "sh", "-c", "test -e /data/rows || echo old >/data/rows; exec httpd -f -h /data")
	manager.MustMinictl("run", "-d", "--name", "client", "--network", "net", "busybox", "sleep", "9999")
	worker.MustMinictl("run", "-d", "--name", "own", "--restart", "always", "--stop-timeout", "0", "--network", "net", "busybox", "sleep", "9999")
	awaitRows(l, manager, "old")

	clone = l.Clone("clone", worker.SaveDisk())
	worker.MustMinictl("run", "--rm", "-v", "data:/data", "busybox", "sh", "-c", "echo new >>/data/rows; sync")
	return manager, worker, clone
}

func awaitRows(l *lab.Lab, h *lab.Host, want string) {
	l.Eventually(3*soon, func() error {
		out, errOut, _ := h.Minictl("exec", "client", "timeout", "2", "wget", "-qO-", "db/rows")
		if got := strings.Join(strings.Fields(out), " "); got != want {
			return errf("the database has %q, want %q: %s", got, want, errOut)
		}
		return nil
	})
}

func reboot(h *lab.Host) {
	h.Halt()
	h.Boot()
	h.RestartDaemon()
}

// TestCloneIsKeptOut: a clone takes neither the original's packets nor its replica, and one command makes it a host of its own.
func TestCloneIsKeptOut(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	manager, worker, clone := clonedWorker(t, l)

	runsNothing := func(when string) {
		t.Helper()
		says(t, l, clone, "This machine is a copy of host2")
		if out := clone.MustMinictl("ps", "-q", "--filter", "status=running"); out != "" {
			t.Errorf("%s the clone runs containers:\n%s", when, clone.MustMinictl("ps"))
		}
		if out := clone.MustRun("ip", "netns"); strings.Contains(out, "mini_wg") {
			t.Errorf("%s the clone has a tunnel: %s", when, out)
		}
		fails(t, clone, 125, `is a copy of host2`, "run", "--rm", "--network", "net", "busybox", "true")
	}

	losesNothing(t, l, manager, "net", "own", "the start of a clone", func() {
		clone.Daemon()
		runsNothing("beside the original")
		awaitPrinted(l, manager, "cluster status", `(?s)machine at `+clone.Addr().String()+` is a copy of host2.*minictl cluster leave`)
	})

	fails(t, clone, 1, `host2 is up on another machine`, "cluster", "claim", "-f")
	for _, h := range []*lab.Host{clone, manager} {
		out, _, code := h.Minictl("doctor")
		if code == 0 || !strings.Contains(out, "is a copy of host2") || strings.Contains(out, "node rm") {
			t.Errorf("doctor on %s: code %d:\n%s", h.Name(), code, out)
		}
	}
	if out := clone.MustMinictl("cluster", "status"); strings.Contains(out, "node rm") || strings.Contains(out, "recover") {
		t.Errorf("the clone advises against the original:\n%s", out)
	}

	worker.Halt()
	reboot(clone)
	runsNothing("while the original is off")
	worker.Boot()
	worker.RestartDaemon()
	awaitRows(l, manager, "old new")

	wantMatch(t, "leave", clone.MustMinictl("cluster", "leave"), `^This machine is a host of its own now.*host2 is not affected`)
	clone.StopDaemon()
	clone.Daemon("--node-name", "host3")
	joinWorker(t, manager, clone)
	oneCluster(t, l, manager, worker, clone)

	// Its stale volume does not inherit the replica.
	worker.Halt()
	manager.MustMinictl("node", "rm", "--force", "host2")
	awaitPrinted(l, manager, "service ps --no-trunc db", `host2, which has left the cluster`)
}

// TestCloneReplacesItsOriginal, whose containers and tunnel have outlived its daemon. It is the copy when that returns.
func TestCloneReplacesItsOriginal(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	manager, worker, clone := clonedWorker(t, l)

	worker.StopDaemon()
	clone.Daemon()
	says(t, l, clone, "may be a copy")
	fails(t, clone, 1, `cluster claim.*cluster leave --force`, "cluster", "leave")
	fails(t, clone, 125, `may be a copy`, "run", "--rm", "--network", "net", "busybox", "true")

	wantMatch(t, "claim", clone.MustMinictl("cluster", "claim", "-f"), `^This machine is host2 now`)
	awaitRows(l, manager, "old")
	reaches(t, l, manager, "client", "own")

	losesNothing(t, l, manager, "net", "own", "the return of the old machine", func() {
		worker.RestartDaemon()
		says(t, l, worker, "This machine is a copy of host2")
	})
	l.Eventually(patient, func() error {
		if out := worker.MustMinictl("ps", "--filter", "status=running", "--format", "{{.Names}}"); out != "own\n" {
			return errf("the old machine must stop the replica, and nothing else. It runs: %q", out)
		}
		return nil
	})
}

// TestCloneLeavesPluginsAlone: the addresses that a clone finds on its disk are still the original's in the plugins' stores.
func TestCloneLeavesPluginsAlone(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h, calico := start(t, l, "host1"), plugin.Options{As: plugin.Calico, Engine: lab.Socket, Scope: "global"}
	h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	calicoNetworks(t, h)
	startPlugin(t, l, h, "calico", calico)
	h.MustMinictl("network", "create", "-d", "calico", "--ipam-driver", "calico", "--subnet", "10.92.0.0/16", "calnet")
	h.MustMinictl("run", "-d", "--network", "calnet", "busybox", "sleep", "600")
	id := strings.TrimSpace(h.MustMinictl("run", "-d", "--network", "cal2", "busybox", "sleep", "600"))

	clone := l.Clone("clone", h.SaveDisk())
	installCalico(t, clone)
	clone.MustRun("sh", "-c", "echo "+id+" >/run/calico/10.91.0.0")
	p := startPlugin(t, l, clone, "calico", calico)

	clone.Daemon()
	says(t, l, clone, "This machine is a copy of host1")
	wantMatch(t, "docker info", clone.MustDocker("info"), `Error: this machine is a copy of host1`)
	fails(t, clone, 125, `is a copy of host1`, "run", "--rm", "--network", "cal2", "busybox", "true")

	clone.MustMinictl("cluster", "leave", "--force")
	clone.StopDaemon()
	clone.RestartDaemon()
	wantMatch(t, "an address on the former clone", clone.MustMinictl("run", "--rm", "--network", "cal2", "busybox", "ip", "a"), `10\.91\.0\.1/32`)
	if got := clone.MustMinictl("info", "-f", "{{.Warnings}}") + p.heard(); regexp.MustCompile(`missed|Delete|Release`).MatchString(got) {
		t.Errorf("it deletes the original's endpoints:\n%s", got)
	}
}
