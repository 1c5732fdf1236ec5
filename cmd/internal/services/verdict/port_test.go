package verdict

import (
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestNewPortThatOpensNowhere(t *testing.T) {
	for name, c := range map[string]struct {
		port       string
		closedOn   []string
		first, end api.VerdictState
	}{
		"open":                     {"80/tcp", nil, api.VerdictReady, api.VerdictReady},
		"closed on all live hosts": {"80/tcp", []string{"a", "b"}, api.VerdictConverging, api.VerdictFailed},
		"open on one":              {"80/tcp", []string{"a", "dead"}, api.VerdictConverging, api.VerdictReady},
		"not new":                  {"81/tcp", []string{"a", "b"}, api.VerdictReady, api.VerdictReady},
	} {
		service := &object.Service{ID: "s1", Spec: swarm.ServiceSpec{Annotations: swarm.Annotations{Name: "web"}}}
		cluster := ClusterState{Now: time.Unix(1, 0), Services: []Service{{Service: service, Replicas: api.ReplicaCount{Wanted: 1, Running: 1}}}}
		for id, state := range map[string]swarm.NodeState{"a": swarm.NodeStateReady, "b": swarm.NodeStateReady, "dead": swarm.NodeStateDown} {
			cluster.Nodes = append(cluster.Nodes, swarm.Node{ID: id, Status: swarm.NodeStatus{State: state}})
		}
		cluster.Nodes = append(cluster.Nodes, swarm.Node{ID: "witness", Status: swarm.NodeStatus{State: swarm.NodeStateReady}})
		cluster.Witnesses = []string{"witness"}
		for _, id := range c.closedOn {
			cluster.ClosedPorts = append(cluster.ClosedPorts, api.ClosedPort{Service: "web", Port: c.port, NodeID: id, Why: "docker-proxy (pid 7) holds it"})
		}

		var tracker Tracker
		change := Change{Targets: []Target{{WatchedService: api.WatchedService{Service: "web"}, NewPorts: []string{"80/tcp"}}}}
		first := tracker.Evaluate(change, cluster)["web"]
		cluster.Now = cluster.Now.Add(ClosedPortTimeout)
		end := tracker.Evaluate(change, cluster)["web"]
		if first.State != c.first || end.State != c.end {
			t.Errorf("%s: %s and then %s, want %s and %s", name, first.State, end.State, c.first, c.end)
		}
		if end.State == api.VerdictFailed && !strings.Contains(end.Reason, "(pid 7) holds it); free the port") {
			t.Errorf("%s: the reason is %q", name, end.Reason)
		}
	}
}
