package stack

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// markStarting does what the daemon does for a replica that is still starting on its data.
func (s *clusterState) markStarting(name string) {
	count := s.replicaCounts[name]
	count.StartingOnData = true
	s.replicaCounts[name] = count
}

func services(list ...api.ReleaseService) []api.ReleaseService { return list }

func TestWhatARollbackKeeps(t *testing.T) {
	const ready, starting = swarm.TaskStateRunning, swarm.TaskStateStarting
	oldDB, newDB := want("db", withData, imageOf("db:1")), want("db", withData, imageOf("db:2"))
	configured := func(s *api.ReleaseService) { s.Spec.TaskTemplate.ContainerSpec.Env = []string{"A=1"} }
	labelled := func(s *api.ReleaseService) { s.Spec.Labels["a"] = "b" }
	disposable := func(s *api.ReleaseService) { s.Spec.Labels["io.minictl.volumes"] = "anywhere" }
	configuredDB := want("db", withData, imageOf("db:1"), configured)
	labelledDB := want("db", withData, imageOf("db:1"), labelled)
	formerDB := want("pg", withData, imageOf("db:2"))

	for name, c := range map[string]struct {
		before []api.ReleaseService
		after  api.ReleaseService
		state  swarm.TaskState
		guard  dataGuard
		want   string // the rollback's steps, and the services that stay
	}{
		"ready on a new image":     {services(oldDB), newDB, ready, dataGuard{}, "update web; db"},
		"a built image":            {services(oldDB), newDB, ready, dataGuard{BuiltImages: []string{"db:2"}}, "update db, update web;"},
		"not started yet":          {services(oldDB), newDB, swarm.TaskStatePreparing, dataGuard{}, "update db, update web;"},
		"no data":                  {services(want("db")), want("db", imageOf("db:2")), ready, dataGuard{}, "update db, update web;"},
		"disposable data":          {services(oldDB), want("db", withData, disposable), ready, dataGuard{}, "update db, update web;"},
		"ready on the same image":  {services(oldDB), configuredDB, ready, dataGuard{}, "update db, update web;"},
		"starting, the same image": {services(oldDB), configuredDB, starting, dataGuard{}, "update web; db"},
		"starting, a built image":  {services(oldDB), newDB, starting, dataGuard{BuiltImages: []string{"db:2"}}, "update web; db"},
		"starting, only a label":   {services(oldDB), labelledDB, starting, dataGuard{}, "update db, update web;"},
		"starting after a crash":   {services(oldDB), newDB, starting, dataGuard{Crashing: []string{"db"}}, "update db, update web;"},
		"ready between crashes":    {services(oldDB), newDB, ready, dataGuard{Crashing: []string{"db"}}, "update db, update web;"},
		"new and starting":         {nil, newDB, starting, dataGuard{}, "update web; db"},
		"new and ready":            {nil, newDB, ready, dataGuard{}, "update web; db"},
		"renamed":                  {services(formerDB), newDB, ready, dataGuard{}, "create pg, update web, remove db;"},
		"renamed and upgraded":     {services(want("pg", withData, imageOf("db:1"))), newDB, ready, dataGuard{}, "update web; db pg"},
	} {
		before := releaseOf(append(c.before, want("web"))...)
		state := stackOf(ready, want("web", imageOf("app:2")))
		state.store(c.after)
		state.addTask("db", c.state)
		if c.state == starting {
			state.markStarting("db")
		}

		rollback := newPlan(state, before, missingServices(state.runningRelease(), before))
		var steps []string
		for _, st := range c.guard.apply(state, rollback, func(string) bool { return false }) {
			steps = append(steps, fmt.Sprint(st.Action, " ", st.Spec.Name))
		}
		got := strings.Join(steps, ", ") + ";"
		for _, kept := range c.guard.Kept {
			got += " " + kept.Name
		}
		if got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

func TestRollbackStopsNoSecondMember(t *testing.T) {
	state := stackOf(swarm.TaskStateRunning, want("db1", withData), want("db2", withData))
	state.addTask("db2", swarm.TaskStateStarting)
	state.markStarting("db2")
	rollback := plan{
		{Action: restart, ReleaseService: want("db1", withData), TakesTurnsWith: []string{"db2"}},
		{Action: restart, ReleaseService: want("db2", withData)},
	}
	if steps := new(dataGuard).apply(state, rollback, func(string) bool { return false }); len(steps) > 0 {
		t.Errorf("the steps are %+v", steps.toAPI())
	}
}

// deployedHistory returns the history of the stack shop whose first release has succeeded, and whose second is in a state.
func deployedHistory(first *api.ReleaseSpec, second api.ReleaseState) *history {
	h := newHistory("shop")
	h.addRelease(api.Release{State: api.ReleaseDeployed}, first)
	h.Rollout = &api.StackRollout{ID: "rollout", Release: h.addRelease(api.Release{State: second}, &api.ReleaseSpec{}), State: second}
	return h
}

// Release 2 has upgraded the database, and was superseded. Release 3 upgrades it again, and fails.
func TestLaterRollbackDoesNotDowngrade(t *testing.T) {
	state := stackOf(swarm.TaskStateRunning, want("db", withData, imageOf("db:2")), want("web", imageOf("app:2")))
	h := deployedHistory(releaseOf(want("db", withData, imageOf("db:1")), want("web")), api.ReleaseSuperseded)
	steps := newPlan(state, releaseOf(want("db", withData, imageOf("db:3")), want("web", imageOf("app:3"))), nil)

	restore := (&deployment{history: h, state: state, steps: steps}).planRollback().Restore
	if len(restore) != 2 || restore[0].Image() != "db:2" || restore[1].Image() != "app:1" {
		t.Errorf("the rollback restores %s and %s", restore[0].Image(), restore[1].Image())
	}
}

// The removal of a new service comes last. Its replica has started on its data by then.
func TestReplicaStartsDuringTheRollback(t *testing.T) {
	state := stackOf(swarm.TaskStateRunning, want("web", imageOf("app:2")))
	state.store(want("db", withData))
	steps := newPlan(state, releaseOf(want("web")), []string{"db"})
	runner := &rolloutRunner{
		Stacks: newEmptyStacks(), stackName: "shop", rolloutID: "rollout", phase: api.ReleaseRollingBack,
		plan: &rolloutPlan{Steps: steps, DataGuard: &dataGuard{}}, rollout: newRollout(steps, nil),
	}
	h := deployedHistory(releaseOf(want("web")), api.ReleaseRollingBack)
	if changed, err := runner.keepMoreServices(t.Context(), state, h); changed || err != nil {
		t.Fatalf("before the start: %t, %v", changed, err)
	}

	state.addTask("db", swarm.TaskStateStarting)
	state.markStarting("db")
	if changed, err := runner.keepMoreServices(t.Context(), state, h); !changed || err != nil {
		t.Fatalf("after the start: %t, %v", changed, err)
	}

	nextLeader := &rolloutRunner{Stacks: runner.Stacks, stackName: "shop", rolloutID: "rollout"}
	h, err := nextLeader.loadHistory(t.Context(), "shop")
	if err == nil {
		err = nextLeader.loadPhase(t.Context(), h)
	}
	if err != nil || nextLeader.plan.Steps.step("db") != nil {
		t.Fatalf("the stored plan is %+v: %v", nextLeader.plan, err)
	}

	nextLeader.rollout.progressOf("web").begun = true
	if err := nextLeader.finishPhase(t.Context(), state, h, &serviceError{service: "web", reason: "it lacks its database"}); err != nil {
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
	r.s.markStarting("worker")
	runner := &rolloutRunner{plan: &rolloutPlan{Rollback: &rollbackPlan{}}, rollout: r.rollout}

	if runner.delaysRollback(r.s, errors.New("a timeout"), r.now) {
		t.Error("it waits beyond the deploy's timeout")
	}
	failure := &serviceError{service: "web"}
	if !runner.delaysRollback(r.s, failure, r.now) || runner.delaysRollback(r.s, failure, r.now.Add(ordinaryStart)) {
		t.Error("it does not wait for just an ordinary start")
	}
	r.s.addTask("worker", swarm.TaskStateRunning)
	if runner.delaysRollback(r.s, failure, r.now) {
		t.Error("it waits for a replica that is ready")
	}
}

func TestChoicesForAStartingReplica(t *testing.T) {
	h := deployedHistory(releaseOf(want("shop_db", withData)), api.ReleaseRolledBack)
	h.Releases[1].Copies = []api.VolumeCopy{{Volume: "data", ID: "before", Time: time.Unix(0, 0)}}
	upgraded := want("shop_db", withData, imageOf("db:2"))

	const rollback = "  minictl stack rollback --to 1 shop"
	if got := h.describeChoices(upgraded); !strings.HasSuffix(got, "as it is now:\n"+rollback) {
		t.Errorf("with a copy that the earlier release has outdated:\n%s", got)
	}
	h.Releases[1].KeptVolumes = []string{"data"}
	if got := h.describeChoices(upgraded); !strings.HasSuffix(got, "stop db\n  minictl volume restore data --at before\n"+rollback) {
		t.Errorf("with a copy:\n%s", got)
	}
}

func TestPlanSaysWhatItRisks(t *testing.T) {
	state := stackOf(swarm.TaskStateStarting, want("db", withData, imageOf("db:2")))
	state.markStarting("db")
	earlier := releaseOf(want("db", withData, imageOf("db:1")))

	d := &deployment{state: state, target: deployTarget{release: earlier}, steps: newPlan(state, earlier, nil)}
	d.explainRisksToData()
	if got := fmt.Sprint(d.steps[0].Reasons); !strings.Contains(got, "downgrade") || !strings.Contains(got, "interrupts") {
		t.Errorf("the reasons are %s", got)
	}
}

func TestSecondRolloutReturnsToTheScaleBeforeTheFirst(t *testing.T) {
	state := stackOf(swarm.TaskStateRunning, want("web", imageOf("app:2"), scaled(1)))
	d := &deployment{
		history:    deployedHistory(releaseOf(want("web", scaled(1))), api.ReleaseDeploying),
		state:      state,
		steps:      newPlan(state, releaseOf(want("web", imageOf("app:3"), scaled(1))), nil),
		superseded: &rollbackPlan{Restore: services(want("web", scaled(5)))},
	}

	if restored := d.planRollback().Restore; len(restored) != 1 || replicasOf(restored[0].Spec) != 5 {
		t.Errorf("the rollback restores %+v", restored)
	}
}
