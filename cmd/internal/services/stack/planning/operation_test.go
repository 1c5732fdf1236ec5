package planning

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/verdict"
)

// operationOn returns an operation on some services, in the order of their depends_on.
func operationOn(verb api.Verb, services ...api.ReleaseService) api.StackOperation {
	req := api.StackOperation{Stack: "shop", Verb: verb, DependsOn: map[string][]api.Dependency{}}
	for _, service := range services {
		req.Services = append(req.Services, service.Spec.Name)
		req.DependsOn[service.Spec.Name] = service.DependsOn
	}
	return req
}

func trackOperation(t *testing.T, state *State, req api.StackOperation) *Rollout {
	t.Helper()
	steps, err := NewOperationPlan(state, req)
	if err != nil {
		t.Fatal(err)
	}
	return NewRollout(steps, nil)
}

// beginReadySteps returns the names of the steps that it begins.
func beginReadySteps(r *Rollout, state *State) string {
	r.Observe(state, time.Now())
	var names []string
	for _, p := range r.ReadySteps() {
		p.Begun = true
		if service := state.Service(p.Spec.Name); p.WritesTo(service.Spec) {
			state.storeService(api.ReleaseService{Spec: p.Edited(service.Spec)})
		}
		names = append(names, p.Spec.Name)
	}
	return strings.Join(names, " ")
}

func TestOperationsFollowDependsOn(t *testing.T) {
	services := []api.ReleaseService{want("db"), want("proxy", after("web", api.ConditionStarted)), want("web", after("db", api.ConditionHealthy))}
	for _, tc := range []struct {
		verb     api.Verb
		from, to swarm.TaskState
		order    []string
	}{
		{api.VerbResume, swarm.TaskStatePreparing, swarm.TaskStateRunning, []string{"db", "web", "proxy"}},
		{api.VerbStop, swarm.TaskStateRunning, swarm.TaskStateShutdown, []string{"proxy", "web", "db"}},
		{api.VerbDown, swarm.TaskStateRunning, swarm.TaskStateShutdown, []string{"proxy", "web", "db"}},
	} {
		state := stackOf(tc.from, services...)
		r := trackOperation(t, state, operationOn(tc.verb, services...))
		for _, next := range tc.order {
			if got := beginReadySteps(r, state) + beginReadySteps(r, state); got != next {
				t.Fatalf("%s begins %q, want %s", tc.verb, got, next)
			}
			state.addTask(next, tc.to)
		}
		if beginReadySteps(r, state); len(r.Pending()) > 0 {
			t.Errorf("%s does not end", tc.verb)
		}
	}
}

func TestStopMeetsAStartByTheUser(t *testing.T) {
	web := want("web")
	state := stackOf(swarm.TaskStateShutdown, asStopped(web))
	r := trackOperation(t, state, operationOn(api.VerbStop, web))

	state.storeService(web)
	state.addTask("web", swarm.TaskStateRunning)
	if beginReadySteps(r, state); !state.Stored["web"].Stopped {
		t.Error("a service that has started before its step runs on")
	}

	state.storeService(web)
	if beginReadySteps(r, state); r.FatalError() == nil {
		t.Error("the stop waits for a service that has started after its step")
	}
}

func TestNewLeaderKnowsWhatIsDone(t *testing.T) {
	seed, web := want("seed", noRestart), want("web", after("seed", api.ConditionStarted))
	state := stackOf(swarm.TaskStateFailed, seed, web)
	steps, err := NewOperationPlan(state, operationOn(api.VerbResume, seed, web))
	if err != nil {
		t.Fatal(err)
	}
	steps.Step("seed").Edit.Restarts = []replicaRun{{}}

	r := NewRollout(steps, nil)
	r.Restore([]api.ServiceProgress{{Service: "seed", Begun: true, Done: true}, {Service: "web"}})
	if begun := beginReadySteps(r, state); begun != "web" || r.FatalError() != nil {
		t.Errorf("%q begins, and the failure is %v", begun, r.FatalError())
	}
}

func TestOrderHoldsThroughASkippedMigration(t *testing.T) {
	services := []api.ReleaseService{
		want("db"), want("migrate", job, after("db", api.ConditionHealthy)), want("web", after("migrate", api.ConditionCompleted)),
	}
	state := stackOf(swarm.TaskStatePreparing, services...)
	r := trackOperation(t, state, operationOn(api.VerbStart, services...))
	if got := beginReadySteps(r, state) + beginReadySteps(r, state); got != "db" {
		t.Errorf("%q begin before db is ready", got)
	}
	state.addTask("db", swarm.TaskStateRunning)
	if got := beginReadySteps(r, state) + "," + beginReadySteps(r, state); got != "migrate,web" || r.ProgressOf("migrate").Action != skip {
		t.Errorf("%q begin afterwards", got)
	}
}

func TestDependentWaitsForOldReplicasAndForCompletion(t *testing.T) {
	running := api.ReplicaCount{Wanted: 1, Started: 1, Running: 1}
	for _, tc := range []struct {
		condition   api.Condition
		replicas    api.ReplicaCount
		done, meets bool
	}{
		{api.ConditionStarted, running, false, true},
		{api.ConditionHealthy, running, false, false},
		{api.ConditionHealthy, running, true, true},
		{api.ConditionCompleted, running, true, false},
		{api.ConditionCompleted, api.ReplicaCount{Wanted: 1, Started: 1, Completed: 1}, true, true},
	} {
		p := &StepProgress{Step: Step{Action: start}, Begun: true, Done: tc.done, Verdict: verdict.Verdict{Replicas: tc.replicas}}
		if got := p.meets(api.Dependency{Condition: tc.condition}); got != tc.meets {
			t.Errorf("%+v: got %v", tc, got)
		}
	}
}

func TestLateFailureMattersOnlyToWaitingDependents(t *testing.T) {
	for _, tc := range []struct {
		dependency api.Dependency
		isFatal    bool
	}{
		{api.Dependency{Service: "seed", Condition: api.ConditionStarted, Required: true}, false},
		{api.Dependency{Service: "seed", Condition: api.ConditionCompleted, Required: true}, true},
		{api.Dependency{Service: "seed", Condition: api.ConditionCompleted}, false},
	} {
		seed, web := want("seed", noRestart), want("web")
		web.DependsOn = []api.Dependency{tc.dependency}
		state := stackOf(swarm.TaskStateFailed, seed, web)
		r := trackOperation(t, state, operationOn(api.VerbResume, seed, web))
		r.ProgressOf("seed").Begun, r.ProgressOf("seed").Done = true, true

		begun := beginReadySteps(r, state)
		if isFatal := r.FatalError() != nil; isFatal != tc.isFatal || (begun == "web") == isFatal {
			t.Errorf("%+v: %q begins, and the failure is %v", tc.dependency, begun, r.FatalError())
		}
	}
}

func TestStartAfterCreateDoesNotPassOverAMigration(t *testing.T) {
	migrate, web := want("migrate", job), want("web", after("migrate", api.ConditionCompleted))
	for name, tc := range map[string]struct {
		migration, dependent api.ReplicaCount
		named                []string
		want                 string
	}{
		"after compose create":        {api.ReplicaCount{StartDeferred: true}, api.ReplicaCount{StartDeferred: true}, nil, "start"},
		"after a rollback":            {api.ReplicaCount{}, api.ReplicaCount{}, nil, "skip"},
		"the migration has failed":    {api.ReplicaCount{}, api.ReplicaCount{StartDeferred: true}, nil, "minictl compose -p shop start migrate"},
		"the migration is named":      {api.ReplicaCount{}, api.ReplicaCount{StartDeferred: true}, []string{"migrate"}, "start"},
		"the migration has completed": {api.ReplicaCount{Completed: 1}, api.ReplicaCount{StartDeferred: true}, nil, "skip"},
	} {
		state := stackOf(swarm.TaskStateShutdown, migrate, web)
		state.ReplicaCounts = map[string]api.ReplicaCount{"migrate": tc.migration, "web": tc.dependent}
		req := operationOn(api.VerbStart, migrate, web)
		req.Named = tc.named

		steps, err := NewOperationPlan(state, req)
		got := fmt.Sprint(err)
		if err == nil {
			got = string(steps.Step("migrate").Action)
		}
		if !strings.HasSuffix(got, tc.want) {
			t.Errorf("%s: got %s, want %s", name, got, tc.want)
		}
	}
}

func TestOperationRefusesACycle(t *testing.T) {
	a, b := want("a", after("b", api.ConditionStarted)), want("b", after("a", api.ConditionStarted))
	if _, err := NewOperationPlan(stackOf(swarm.TaskStateRunning, a, b), operationOn(api.VerbStop, a, b)); err == nil {
		t.Error("the operation would never end")
	}
}
