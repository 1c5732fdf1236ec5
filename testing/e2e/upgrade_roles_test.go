package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

// upgradeRoles upgrades two hosts of a release without roles. The second does not vote, so that release calls it a worker, although it
// has all keys. It becomes a manager, and the token that admitted it no longer works.
func upgradeRoles(t *testing.T) {
	w := newReleases(t)
	h1, h2 := start(t, w.l, "host1"), start(t, w.l, "host2")
	w.hosts = []*lab.Host{h1, h2}
	oldToken := joinLine(t, h1.MustMinictl("cluster", "init", "--advertise-addr", "eth0"))
	h2.MustMinictl(oldToken...)
	oneCluster(t, w.l, h1, h2)
	if hasRoles(h1) {
		t.Log("the older release has roles already")
		return
	}

	wantReplicaStays := w.replicaOn(h2)
	plans := w.switchByHand()
	wantMatch(t, "the plan", plans, `become managers.*host2`)
	wantMatch(t, "the plan", plans, `join token ends`)
	wantReplicaStays("the hosts have switched")

	w.l.Use(built(t, "minictl"))
	manager, worker := start(t, w.l, "host3"), start(t, w.l, "host4")
	fails(t, manager, 1, `token`, oldToken...)
	manager.MustMinictl(joinLine(t, h1.MustMinictl("cluster", "token", "--role", "manager"))...)
	oneCluster(t, w.l, h1, h2, manager)
	for _, name := range []string{"host1", "host2", "host3"} {
		w.prints(manager, "manager", "node", "inspect", "-f", "{{.Spec.Role}}", name)
	}
	wantReplicaStays("a third host has joined")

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
	wantReplicaStays("host2 is demoted")
}

// replicaOn starts a service that is constrained to a host, if the older release has services. It returns a check that the service is
// whole, and that its container is still the same.
func (w *upgrade) replicaOn(h *lab.Host) func(when string) {
	t, manager := w.t, w.hosts[0]
	t.Helper()
	if !hasServices(manager) {
		t.Log("the older release has no services")
		return func(string) {}
	}

	createReplicas(t, manager, "--name edge --constraint node.hostname=="+h.Name(), "httpd -f")
	w.prints(manager, "1/1", "service", "ls", "--format", "{{.Replicas}}")
	id := strings.TrimSpace(h.MustMinictl("ps", "-q", "--filter", "name=^edge.1"))
	before := h.MustMinictl("inspect", "-f", kept, id)

	return func(when string) {
		t.Helper()
		w.prints(manager, "1/1", "service", "ls", "--format", "{{.Replicas}}")
		tasks := manager.MustMinictl("service", "ps", "--format", "{{.Node}} {{.DesiredState}}", "edge")
		wantMatch(t, "the tasks when "+when, tasks, "^"+h.Name()+` Running\n$`)
		if now := h.MustMinictl("inspect", "-f", kept, id); now != before {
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
