package overview

import (
	"slices"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
)

func TestQuoteReachesAboveAStackTrace(t *testing.T) {
	trace := slices.Repeat([]string{"    at handle (/app/server.js:3:9)"}, 10)
	want := slices.Concat([]string{"GET /b", "/app/server.js:3", "Error: boom"}, trace, []string{"}", "Node.js v22"})
	if got := lastMessages(append([]string{"GET /a"}, want...)); !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}

func TestFindingsOfAReplicaThatKeepsItsContainer(t *testing.T) {
	task := object.NewID()
	stopped := servicestatus.Replica{Name: "web.1", Host: "a", State: servicestatus.Stopped, Reason: "stopped", StartCommand: "minictl start c"}
	unhealthy := servicestatus.Replica{Name: "web.2", Host: "a", State: servicestatus.Failing, Reason: "it fails", Unhealthy: true, Task: task}

	for _, tt := range []struct {
		name      string
		replicas  []servicestatus.Replica
		container Container
		want      []string
	}{
		{"rare crashes", nil, Container{State: "running", Restarts: 9, Since: time.Now()}, nil},
		{"one restart", nil, Container{State: "restarting"}, nil},
		{"stopped", []servicestatus.Replica{stopped}, Container{State: "exited"},
			[]string{"replica-stopped", "Service web has 0 of 1 replica: a user has stopped web.1 on a.", "minictl start c"}},
		{"also unhealthy", []servicestatus.Replica{stopped, unhealthy}, Container{State: "running", Health: "unhealthy"},
			[]string{"replica-unhealthy", "Service web is unhealthy on a: it fails.", "minictl service logs --tail 50 web"}},
	} {
		tt.container.Task = "web.2." + task
		v := View{
			At:       time.Now(),
			Hosts:    []Host{{ClusterNodeStatus: hosts("a").Nodes[0], Report: &Report{Containers: []Container{tt.container}}}},
			Services: []Service{{Name: "web", Count: servicestatus.Count{Wanted: uint64(len(tt.replicas)), Replicas: tt.replicas}}},
		}
		findings := slices.DeleteFunc(findFaults(v), func(f api.Finding) bool { return !f.IsProblem() })

		var got []string
		for _, f := range findings {
			got = append(got, f.Code, f.Cause, f.Cure)
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s: got %q", tt.name, got)
		}
	}
}

func TestContainerThatAwaitsItsRestartIsNotUnhealthy(t *testing.T) {
	state := &container.State{Running: true, Restarting: true, Health: &container.Health{Status: container.Unhealthy}}
	if got := describe(container.Summary{State: container.StateRestarting}, container.InspectResponse{State: state}); got.Health != "" {
		t.Errorf("got %+v", got)
	}
}
