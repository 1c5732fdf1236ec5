package setup

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/setup/login"
	"github.com/minictl/minictl/cmd/internal/cli/setup/plan"
)

// openFakeSession logs in through a fake ssh that connects to nothing. The session runs no script, and only describes a boot.
func openFakeSession(t *testing.T) *login.Session {
	t.Helper()
	dir := t.TempDir()
	for name, script := range map[string]string{
		"ssh": `for command; do :; done; eval "exec $command"`,
		"id":  `echo 0`,
		"sh":  `if [ "$1" = -c ]; then exec /bin/sh "$@"; fi; echo id=boot1; echo unit=enabled`,
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+script+"\n"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))

	session, err := login.Open(t.Context(), "ssh://host1.invalid", nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(session.Close)
	return session
}

// newRebootOfOneHost returns a run whose next host is healthy. The manager answers the host's evacuation requests with the
// given previews in order, and then with an empty preview.
func newRebootOfOneHost(t *testing.T, manager *fakeManager, previews ...api.Evacuation) *reboot {
	t.Helper()
	node := api.ClusterNodeStatus{ID: "n1", Name: "host1", Status: "Ready"}
	status := api.ClusterStatus{Self: node.ID, Nodes: []api.ClusterNodeStatus{node}}
	manager.mux.HandleFunc("GET /", func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, "null") // no tasks, rollouts or backups
	})
	manager.mux.HandleFunc("GET /cluster/status", func(w http.ResponseWriter, _ *http.Request) {
		json.NewEncoder(w).Encode(status)
	})
	manager.mux.HandleFunc("GET /nodes/n1/evacuation", func(w http.ResponseWriter, _ *http.Request) {
		var preview api.Evacuation
		if len(previews) > 0 {
			preview = previews[0]
			previews = previews[1:]
		}
		json.NewEncoder(w).Encode(preview)
	})

	dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return manager.Dialer()(ctx) }
	docker, err := client.New(client.WithHost("http://manager.invalid"), client.WithDialContext(dial))
	if err != nil {
		t.Fatal(err)
	}

	member := plan.Member{Node: node}
	member.Host.Program = "minictl"
	member.Host.Systemd = true
	member.Host.Active = true

	r := newTestReboot(manager)
	r.o.timeout = defaultRebootTimeout
	r.docker = docker
	r.hosts = map[string]*host{node.ID: {session: openFakeSession(t), cluster: r.cluster}}
	r.remaining = []plan.Reboot{{Member: member}}
	return r
}

func TestRebootWaitsForADatabaseMemberUnlessForced(t *testing.T) {
	memberDown := api.Evacuation{Busy: []string{"the recovery of the database member db2"}}
	for _, force := range []bool{false, true} {
		r := newRebootOfOneHost(t, newFakeManager(), memberDown)
		r.force = force

		target, _, err := r.prepare(t.Context())
		if err != nil {
			t.Fatalf("force=%t: %v", force, err)
		}
		if isMemberDown := len(target.Busy) > 0; isMemberDown != force {
			t.Errorf("force=%t: the host is ready to reboot with Busy=%q", force, target.Busy)
		}
	}
}

func TestRebootStopsIfADatabaseMemberStaysDown(t *testing.T) {
	memberDown := api.Evacuation{Busy: []string{"the recovery of the database member db2"}}
	r := newRebootOfOneHost(t, newFakeManager(), memberDown)
	r.o.timeout = -1 // already expired, so the first poll is the last

	_, _, err := r.prepare(t.Context())
	if err == nil || !strings.Contains(err.Error(), "database member db2") {
		t.Errorf("got %v, want an error that names db2", err)
	}
}

func TestRebootStopsIfAnotherRunHasTakenTheLock(t *testing.T) {
	manager := newFakeManager()
	manager.claim = api.StackClaim{Token: "other", Holder: "process 7 on laptop"}
	r := newRebootOfOneHost(t, manager)

	_, _, err := r.prepare(t.Context())
	if err == nil || !strings.Contains(err.Error(), "process 7 on laptop") {
		t.Errorf("got %v, want an error that names the other run", err)
	}
}

func TestRebootReturnsProjectsToTheirFirstHosts(t *testing.T) {
	shop := api.HostedService{Name: "shop_web", Movable: 1, Project: "shop"}
	blog := api.HostedService{Name: "blog_web", Movable: 1, Project: "blog"}
	swarmService := api.HostedService{Name: "api", Movable: 1}

	manager := newFakeManager()
	r := newRebootOfOneHost(t, manager,
		api.Evacuation{Services: []api.HostedService{shop, swarmService}}, api.Evacuation{}, api.Evacuation{},
		api.Evacuation{Services: []api.HostedService{shop, blog}})

	var requests []string
	manager.mux.HandleFunc("POST /nodes/n1/", func(http.ResponseWriter, *http.Request) {})
	manager.mux.HandleFunc("POST /services/{name}/rebalance", func(_ http.ResponseWriter, req *http.Request) {
		requests = append(requests, "rebalance "+req.PathValue("name"))
	})
	manager.mux.HandleFunc("POST /cluster/operations", func(w http.ResponseWriter, req *http.Request) {
		var op api.StackOperation
		json.NewDecoder(req.Body).Decode(&op)
		requests = append(requests, fmt.Sprintf("%s %s to %s", op.Verb, op.Services, op.Host))
		json.NewEncoder(w).Encode(api.OperationResponse{Rollout: &api.StackRollout{ID: "op"}})
	})
	manager.mux.HandleFunc("GET /cluster/operations/op", func(w http.ResponseWriter, _ *http.Request) {
		json.NewEncoder(w).Encode(api.StackRollout{State: api.ReleaseDeployed})
	})

	host := r.remaining[0]
	for _, name := range []string{"host1", "host2"} { // one fake host plays both
		host.Node.Name = name
		if _, err := r.evacuate(t.Context(), host); err != nil {
			t.Fatal(err)
		}
	}
	if err := r.rebalance(t.Context(), host); err != nil {
		t.Fatal(err)
	}

	const want = "move [shop_web] to host1, move [blog_web] to host2, rebalance api, rebalance blog_web, rebalance shop_web"
	if got := strings.Join(requests, ", "); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
