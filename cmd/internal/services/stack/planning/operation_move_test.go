package planning

import (
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

func moveOf(host string, services ...api.ReleaseService) api.StackOperation {
	req := operationOn(api.VerbMove, services...)
	req.Host = host
	return req
}

func TestMoveWaitsForEachServiceOnItsNewHost(t *testing.T) {
	services := []api.ReleaseService{want("cache"), want("web", after("cache", api.ConditionStarted))}
	state := stackOf(swarm.TaskStateRunning, services...)
	r := trackOperation(t, state, moveOf("host2", services...))

	for _, name := range []string{"cache", "web"} {
		if got := beginReadySteps(r, state); got != name {
			t.Fatalf("the move begins %q, want %s", got, name)
		}
		state.Stored[name].MoveTo = "host2"
		if got := beginReadySteps(r, state); got != "" || r.ProgressOf(name).Done || r.FatalError() != nil {
			t.Fatalf("%s still runs on its old host, but the move has gone on: %+v", name, r.ProgressOf(name))
		}
		state.addTask(name, swarm.TaskStateRunning).Node = "host2"
		state.countReplicas()
	}
	if beginReadySteps(r, state); len(r.Pending()) > 0 || r.FatalError() != nil {
		t.Errorf("the move has not succeeded: %v", r.FatalError())
	}
}

func TestMoveFailsIfTheServiceStays(t *testing.T) {
	state := stackOf(swarm.TaskStateRunning, want("web"))
	r := trackOperation(t, state, moveOf("host2", want("web")))
	beginReadySteps(r, state)

	r.Observe(state, time.Now())
	if err := r.FatalError(); err == nil || !strings.Contains(err.Error(), "has not moved to host2") {
		t.Errorf("got %v", err)
	}
}

func TestMoveStartsNothing(t *testing.T) {
	for name, service := range map[string]api.ReleaseService{
		"stopped": asStopped(want("web")),
		"job":     want("web", job),
		"none":    want("web", scaled(0)),
	} {
		steps, err := NewOperationPlan(stackOf(swarm.TaskStateShutdown, service), moveOf("host2", service))
		if err != nil || steps[0].Action != skip || steps[0].Edit.Writes {
			t.Errorf("%s: got %+v, %v", name, steps, err)
		}
	}
}

func TestMoveNeedsAnAvailableHost(t *testing.T) {
	state := stackOf(swarm.TaskStateRunning, want("web"))
	state.Nodes[1].Spec.Availability = swarm.NodeAvailabilityDrain
	for _, host := range []string{"", "host2", "host9"} {
		if _, err := NewOperationPlan(state, moveOf(host, want("web"))); err == nil {
			t.Errorf("a move to %q is accepted", host)
		}
	}
}
