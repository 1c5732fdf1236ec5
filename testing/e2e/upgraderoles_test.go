package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

// upgradeRoles upgrades two hosts of a release without roles. The second does not vote, so that release calls it a worker.
func upgradeRoles(t *testing.T) {
	w := newReleases(t)
	h1, h2 := start(t, w.l, "host1"), start(t, w.l, "host2")
	oldToken := joinLine(t, h1.MustMinictl("cluster", "init", "--advertise-addr", "eth0"))
	h2.MustMinictl(oldToken...)
	oneCluster(t, w.l, h1, h2)
	if hasRoles(h1) {
		t.Log("the older release has roles already")
		return
	}

	replicaStays := w.replicaOnWorker(t, h1, h2)
	w.l.Use(w.next)
	manager, worker := start(t, w.l, "host3"), start(t, w.l, "host4")
	upgrade := func(h *lab.Host) {
		w.install(t, h, w.next, h1, h2)
		replicaStays(h.Name() + " is upgraded")
	}

	upgrade(h1)
	out, refusal, code := h1.Minictl("cluster", "token", "--role", "worker")
	if code == 0 {
		_, refusal, code = worker.Minictl(joinLine(t, out)...)
	}
	if code == 0 || !strings.Contains(refusal, "upgrade minictl on host2") {
		t.Fatalf("a worker joins while host2 is not upgraded: code %d: %s", code, refusal)
	}

	w.prints(h1, "upgrade this host", "cluster", "status")
	if _, refusal, code := h1.Minictl("cluster", "update", "--encrypt"); code == 0 || !strings.Contains(refusal, "upgrade minictl on host2") {
		t.Fatalf("encryption while host2 is not upgraded: code %d: %s", code, refusal)
	}

	upgrade(h2)
	w.prints(h1, "minictl node demote host2", "cluster", "status")
	manager.MustMinictl(oldToken...)
	oneCluster(t, w.l, h1, h2, manager)
	for name, role := range map[string]string{"host1": "manager", "host2": "worker", "host3": "manager"} {
		w.prints(manager, role, "node", "inspect", "-f", "{{.Spec.Role}}", name)
	}
	replicaStays("a third host has joined")

	joinWorker(t, h1, worker)
	h2.MustMinictl("secret", "create", "some", "/etc/hostname") // the first secret makes the key
	if held := keysOf(h2); len(held) != 2 {
		t.Fatalf("before its demotion, host2 has only %v", held)
	}

	h1.MustMinictl("node", "demote", "host2")
	oneCluster(t, w.l, h1, h2, manager, worker)
	if held := keysOf(h2); len(held) > 0 {
		t.Errorf("after its demotion, host2 has %v", held)
	}
	if status := h1.MustMinictl("cluster", "status"); strings.Contains(status, "minictl node demote") {
		t.Errorf("after the demotion:\n%s", status)
	}
	replicaStays("host2 is demoted")
}

// replicaOnWorker starts a service that is constrained to workers, if the older release has services. It returns a check that
// the service is whole, and that its container is still the same.
func (w *upgrade) replicaOnWorker(t *testing.T, manager, worker *lab.Host) func(when string) {
	t.Helper()
	if !strings.Contains(manager.MustMinictl("--help"), "  service ") {
		t.Log("the older release has no services")
		return func(string) {}
	}

	createReplicas(t, manager, "--name edge --constraint node.role==worker", "httpd -f")
	w.prints(manager, "1/1", "service", "ls", "--format", "{{.Replicas}}")
	id := strings.TrimSpace(worker.MustMinictl("ps", "-q", "--filter", "name=^edge.1"))
	before := worker.MustMinictl("inspect", "-f", kept, id)

	return func(when string) {
		t.Helper()
		w.prints(manager, "1/1", "service", "ls", "--format", "{{.Replicas}}")
		wantMatch(t, "the tasks when "+when, manager.MustMinictl("service", "ps", "--format", "{{.Node}} {{.DesiredState}}", "edge"), `^host2 Running\n$`)
		if now := worker.MustMinictl("inspect", "-f", kept, id); now != before {
			t.Errorf("%s: the replica was %sand is %s", when, before, now)
		}
	}
}

// keysOf lists those files of a host's data directory that only a manager may have.
func keysOf(h *lab.Host) (held []string) {
	for _, name := range []string{"raft", "sealing.json"} {
		if _, err := os.Stat(filepath.Join(h.Dir(), "data", "cluster", name)); err == nil {
			held = append(held, name)
		}
	}
	return held
}
