package execution

import (
	"errors"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
)

// The removal of a new service comes last. Its replica has started on its data by then.
func TestReplicaStartsDuringTheRollback(t *testing.T) {
	state := stackOf(swarm.TaskStateRunning, want("web", imageOf("app:2")))
	storeService(state, want("db", withData))
	steps := planning.NewPlan(state, releaseOf(want("web")), []string{"db"})
	runner := &rolloutRunner{
		Executor: newExecutor(), stackName: "shop", rolloutID: "rollout", phase: api.ReleaseRollingBack,
		plan: &planning.RolloutPlan{Steps: steps, DataGuard: &planning.DataGuard{}}, rollout: planning.NewRollout(steps, nil),
	}
	h := deployedHistory(releaseOf(want("web")), api.ReleaseRollingBack)
	if changed, err := runner.keepMoreServices(t.Context(), state, h); changed || err != nil {
		t.Fatalf("before the start: %t, %v", changed, err)
	}

	addTask(state, "db", swarm.TaskStateStarting)
	markStarting(state, "db")
	if changed, err := runner.keepMoreServices(t.Context(), state, h); !changed || err != nil {
		t.Fatalf("after the start: %t, %v", changed, err)
	}

	nextLeader := &rolloutRunner{Executor: runner.Executor, stackName: "shop", rolloutID: "rollout"}
	h, err := nextLeader.records().LoadHistory(t.Context(), "shop")
	if err == nil {
		err = nextLeader.loadPhase(t.Context(), h)
	}
	if err != nil || nextLeader.plan.Steps.Step("db") != nil {
		t.Fatalf("the stored plan is %+v: %v", nextLeader.plan, err)
	}

	nextLeader.rollout.ProgressOf("web").Begun = true
	if err := nextLeader.finishPhase(t.Context(), state, h, &planning.ServiceError{Service: "web", Reason: "it lacks its database"}); err != nil {
		t.Fatal(err)
	}
	text := strings.Join(h.Rollout.DataWarnings, "\n")
	if h.Rollout.State != api.ReleaseRolledBack || !strings.Contains(text, "it lacks its database") ||
		!strings.Contains(text, "service rm db") {
		t.Errorf("the rollout ends as %+v", h.Rollout)
	}
}

func TestRollbackAwaitsAnOrdinaryStart(t *testing.T) {
	r := rehearse(t, stackOf(swarm.TaskStateRunning, want("worker", withData)), want("worker", withData, imageOf("app:2")))
	r.begins("worker")
	markStarting(r.s, "worker")
	runner := &rolloutRunner{plan: &planning.RolloutPlan{Rollback: &planning.RollbackPlan{}}, rollout: r.Rollout}

	if runner.delaysRollback(r.s, errors.New("a timeout"), r.now) {
		t.Error("it waits beyond the deploy's timeout")
	}
	failure := &planning.ServiceError{Service: "web"}
	if !runner.delaysRollback(r.s, failure, r.now) || runner.delaysRollback(r.s, failure, r.now.Add(ordinaryStart)) {
		t.Error("it does not wait for just an ordinary start")
	}
	addTask(r.s, "worker", swarm.TaskStateRunning)
	if runner.delaysRollback(r.s, failure, r.now) {
		t.Error("it waits for a replica that is ready")
	}
}
