package e2e

import (
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/testing/lab"
)

// TestRoles follows a worker from its join to a promotion and back, with minictl's client and docker's.
func TestRoles(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	r := &roleWalk{t: t, l: l, manager: start(t, l, "host1"), worker: start(t, l, "host2"), third: start(t, l, "host3")}

	r.join()
	r.refusals()
	r.containers()
	r.service()
	r.withoutTheManager()
	r.promoteAndDemote()
}

// roleWalk holds the steps of TestRoles. Each builds on those before it.
type roleWalk struct {
	t                      *testing.T
	l                      *lab.Lab
	manager, worker, third *lab.Host
}

const notAManager = `This node is not a swarm manager\. Worker nodes can't be used .* Managers: host1\.\n`

func (r *roleWalk) join() {
	t := r.t
	wantMatch(t, "init", r.manager.MustMinictl("cluster", "init", "--advertise-addr", "eth0"), `minictl cluster token --role worker`)

	line := joinLine(t, r.manager.MustMinictl("cluster", "token", "--role", "worker"))
	wantMatch(t, "join", r.worker.MustMinictl(line...), `^This host joined the cluster as worker host2 `)

	r.wantRoles("host1 Leader", "host2")
	wantMatch(t, "node ls", r.manager.MustMinictl("node", "ls"), `(?m)host1 .* voter \(leader\) .* Leader\n.*host2 .* worker `)
	wantMatch(t, "info", r.worker.MustDocker("info"), `Is Manager: false\n.*\n  Manager Addresses:\n   192\.168\.66\.11:7946\n`)
	wantMatch(t, "status", r.worker.MustMinictl("cluster", "status"), `This host is a worker\. .* the managers: host1\.`)
}

// wantRoles checks that both clients list these hosts, each with its status as a manager.
func (r *roleWalk) wantRoles(want ...string) {
	r.t.Helper()
	for _, client := range []func(...string) string{r.manager.MustMinictl, r.manager.MustDocker} {
		if got := lines(client("node", "ls", "--format", "{{.Hostname}} {{.ManagerStatus}}")); !slices.Equal(got, want) {
			r.t.Errorf("nodes: %q, want %q", got, want)
		}
	}
}

func (r *roleWalk) refusals() {
	t, w := r.t, r.worker
	r.manager.MustMinictl("network", "create", "-d", "overlay", "ov_net1")
	r.write(w, "/run/stack.yml", "services: {web: {image: busybox}}")

	for _, command := range []string{
		"node ls", "node promote self", "service ls", "secret ls", "stack deploy -d -c /run/stack.yml s",
		"cluster token", "cluster recover --force", "cluster ca rotate", "cluster ps", "volume move data host1",
	} {
		fails(t, w, 1, notAManager, strings.Fields(command)...)
	}
	for _, command := range []string{"node ls", "service ls", "swarm join-token worker", "swarm init --force-new-cluster"} {
		_, errOut, _ := w.Docker(strings.Fields(command)...)
		wantMatch(t, "docker "+command, errOut, notAManager)
	}

	fails(t, w, 1, `Cannot create a multi-host network from a worker node`, "network", "create", "-d", "overlay", "mine")
	fails(t, w, 1, `Cannot create a multi-host network from a worker node`, "network", "create", "--scope", "swarm", "mine")
	fails(t, w, 1, `Cannot remove a multi-host network from a worker node`, "network", "rm", "ov_net1")
	wantMatch(t, "prune", w.MustDocker("network", "prune", "-f"), `^$`)

	fails(t, r.manager, 1, `daemon: attempting to demote the last manager of the swarm`, "node", "demote", "host1")
}

func (r *roleWalk) write(h *lab.Host, file, text string) {
	r.t.Helper()
	if err := os.WriteFile(h.Path(file), []byte(text), 0o600); err != nil {
		r.t.Fatal(err)
	}
}

func (r *roleWalk) containers() {
	r.manager.MustMinictl("run", "-d", "--init", "--name", "one", "--network", "ov_net1", "busybox", "sleep", "inf")
	r.worker.MustDocker("run", "-d", "--init", "--name", "two", "--network", "ov_net1", "busybox", "sleep", "inf")

	reaches(r.t, r.l, r.manager, "one", "two")
	reaches(r.t, r.l, r.worker, "two", "one")
	fails(r.t, r.worker, 1, `No such container: one`, "logs", "one")
}

func (r *roleWalk) service() {
	t, m := r.t, r.manager
	r.write(m, "/run/page", "classified")
	m.MustMinictl("secret", "create", "page", "/run/page")
	m.MustDocker("service", "create", "-q", "--name", "web", "--init", "--constraint", "node.role==worker", "--secret", "page",
		"--network", "ov_net1", "-p", "8080:80", "--update-monitor", "1s", "busybox", "httpd", "-f", "-h", "/run/secrets")

	r.serves(m, r.worker)
	wantMatch(t, "network inspect", r.worker.MustDocker("network", "inspect", "-v", "-f", "{{.Services.web.Ports}}", "ov_net1"), `Publish: 8080`)
	wantMatch(t, "events", r.worker.MustDocker("events", "--since", "0", "--until", "0s", "-f", "type=service", "-f", "type=secret", "-f", "type=node"), `^$`)
	if log := r.worker.Running().Output(); strings.Contains(log, "ports are not open") {
		t.Errorf("the worker's log:\n%s", log)
	}

	// A third host changes nobody's role.
	before := r.replica()
	token := strings.TrimSpace(m.MustDocker("swarm", "join-token", "-q", "worker"))
	out := r.third.MustDocker("swarm", "join", "--availability", "drain", "--token", token, m.Addr().String()+":2377")
	wantMatch(t, "docker's join", out, `joined a swarm as a worker`)
	wantMatch(t, "availability", m.MustDocker("node", "inspect", "-f", "{{.Spec.Role}} {{.Spec.Availability}}", "host3"), `^worker drain\n$`)

	r.wantRoles("host1 Leader", "host2", "host3")
	r.serves(r.third)
	r.wantReplica(before)
}

// serves waits until the service's port shows the secret on each host.
func (r *roleWalk) serves(hosts ...*lab.Host) {
	r.t.Helper()
	for _, h := range hosts {
		client := &http.Client{Timeout: 2 * time.Second, Transport: &http.Transport{DisableKeepAlives: true, DialContext: h.Dial}}
		r.l.Eventually(soon, func() error {
			resp, err := client.Get("http://" + h.Addr().String() + ":8080/page")
			if err != nil {
				return err
			}
			defer resp.Body.Close()

			if page, err := io.ReadAll(resp.Body); string(page) != "classified" {
				return errf("%s serves %q: %v", h.Name(), page, err)
			}
			return nil
		})
	}
}

// replica identifies the run of the service's container on the worker.
func (r *roleWalk) replica() string {
	r.t.Helper()
	id := strings.TrimSpace(r.worker.MustMinictl("ps", "-q", "--filter", "name=^web."))
	return r.worker.MustMinictl("inspect", "-f", "{{.Name}} {{.State.StartedAt}}", id)
}

func (r *roleWalk) wantReplica(want string) {
	r.t.Helper()
	if got := r.replica(); got != want {
		r.t.Errorf("the replica is %s, and was %s", got, want)
	}
}

func (r *roleWalk) withoutTheManager() {
	t, l, w := r.t, r.l, r.worker
	r.manager.Halt()
	says(t, l, w, "minictl cluster restore")

	w.MustMinictl("run", "-d", "--init", "--name", "late", "--network", "ov_net1", "busybox", "sleep", "inf")
	reaches(t, l, w, "late", "two", "web")

	w.Halt()
	w.Boot()
	w.Daemon()
	r.serves(w, r.third)
	wantMatch(t, "network ls", w.MustMinictl("network", "ls"), `ov_net1`)

	r.manager.Boot()
	r.manager.Daemon()
	oneCluster(t, l, r.manager, w, r.third)
	r.serves(r.manager)
}

func (r *roleWalk) promoteAndDemote() {
	t, m, w := r.t, r.manager, r.worker
	m.MustMinictl("service", "update", "-q", "--constraint-rm", "node.role==worker", "--constraint-add", "node.hostname==host2", "web")
	before := r.replica()

	m.MustDocker("node", "promote", "host2")
	r.wantRoles("host1 Leader", "host2 Reachable", "host3")
	wantMatch(t, "a manager's command", w.MustDocker("secret", "ls"), ` page `)

	token := m.MustMinictl("cluster", "token", "-q")
	out, errOut, _ := w.Minictl("node", "demote", "self")
	wantMatch(t, "demote", out+errOut, `^Manager self demoted in the swarm\.\nThe join tokens are revoked.*\n.*minictl cluster ca rotate\n.*/var/backups/minictl.*\n$`)
	fails(t, w, 1, notAManager, "secret", "ls")
	says(t, r.l, m, "host2 had the key of the cluster's certificate authority")
	if m.MustMinictl("cluster", "token", "-q") == token {
		t.Error("the managers' token outlasts a demotion")
	}

	m.MustMinictl("node", "promote", "host2")
	m.MustDocker("node", "demote", "host2")
	r.wantRoles("host1 Leader", "host2", "host3")
	r.serves(m, w)
	r.wantReplica(before)

	r.third.MustDocker("swarm", "leave")
	r.wantRoles("host1 Leader", "host2")
}
