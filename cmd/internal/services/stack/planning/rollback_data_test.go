package planning

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
)

// markStarting does what the daemon does for a replica that is still starting on its data.
func (s *State) markStarting(name string) {
	count := s.ReplicaCounts[name]
	count.StartingOnData = true
	s.ReplicaCounts[name] = count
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
		guard  DataGuard
		want   string // the rollback's steps, and the services that stay
	}{
		"ready on a new image":     {services(oldDB), newDB, ready, DataGuard{}, "update web; db"},
		"a built image":            {services(oldDB), newDB, ready, DataGuard{BuiltImages: []string{"db:2"}}, "update db, update web;"},
		"not started yet":          {services(oldDB), newDB, swarm.TaskStatePreparing, DataGuard{}, "update db, update web;"},
		"no data":                  {services(want("db")), want("db", imageOf("db:2")), ready, DataGuard{}, "update db, update web;"},
		"disposable data":          {services(oldDB), want("db", withData, disposable), ready, DataGuard{}, "update db, update web;"},
		"ready on the same image":  {services(oldDB), configuredDB, ready, DataGuard{}, "update db, update web;"},
		"starting, the same image": {services(oldDB), configuredDB, starting, DataGuard{}, "update web; db"},
		"starting, a built image":  {services(oldDB), newDB, starting, DataGuard{BuiltImages: []string{"db:2"}}, "update web; db"},
		"starting, only a label":   {services(oldDB), labelledDB, starting, DataGuard{}, "update db, update web;"},
		"starting after a crash":   {services(oldDB), newDB, starting, DataGuard{Crashing: []string{"db"}}, "update db, update web;"},
		"ready between crashes":    {services(oldDB), newDB, ready, DataGuard{Crashing: []string{"db"}}, "update db, update web;"},
		"new and starting":         {nil, newDB, starting, DataGuard{}, "update web; db"},
		"new and ready":            {nil, newDB, ready, DataGuard{}, "update web; db"},
		"renamed":                  {services(formerDB), newDB, ready, DataGuard{}, "create pg, update web, remove db;"},
		"renamed and upgraded":     {services(want("pg", withData, imageOf("db:1"))), newDB, ready, DataGuard{}, "update web; db pg"},
	} {
		before := releaseOf(append(c.before, want("web"))...)
		state := stackOf(ready, want("web", imageOf("app:2")))
		state.storeService(c.after)
		state.addTask("db", c.state)
		if c.state == starting {
			state.markStarting("db")
		}

		rollback := NewPlan(state, before, missingServices(state.RunningRelease(), before))
		var steps []string
		for _, st := range c.guard.Apply(state, rollback, func(string) bool { return false }) {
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
	rollback := Plan{
		{Action: restart, ReleaseService: want("db1", withData), TakesTurnsWith: []string{"db2"}},
		{Action: restart, ReleaseService: want("db2", withData)},
	}
	if steps := new(DataGuard).Apply(state, rollback, func(string) bool { return false }); len(steps) > 0 {
		t.Errorf("the steps are %+v", steps.ToAPI())
	}
}

// deployedHistory returns the history of the stack shop whose first release has succeeded, and whose second is in a state.
func deployedHistory(first *api.ReleaseSpec, second api.ReleaseState) *records.History {
	h := records.NewHistory("shop")
	h.AddRelease(api.Release{State: api.ReleaseDeployed}, first)
	h.Rollout = &api.StackRollout{ID: "rollout", Release: h.AddRelease(api.Release{State: second}, &api.ReleaseSpec{}), State: second}
	return h
}

// Release 2 has upgraded the database, and was superseded. Release 3 upgrades it again, and fails.
func TestLaterRollbackDoesNotDowngrade(t *testing.T) {
	state := stackOf(swarm.TaskStateRunning, want("db", withData, imageOf("db:2")), want("web", imageOf("app:2")))
	h := deployedHistory(releaseOf(want("db", withData, imageOf("db:1")), want("web")), api.ReleaseSuperseded)
	steps := NewPlan(state, releaseOf(want("db", withData, imageOf("db:3")), want("web", imageOf("app:3"))), nil)

	restore := (&Deployment{History: h, State: state, Steps: steps}).PlanRollback().Restore
	if len(restore) != 2 || restore[0].Image() != "db:2" || restore[1].Image() != "app:1" {
		t.Errorf("the rollback restores %s and %s", restore[0].Image(), restore[1].Image())
	}
}

func TestChoicesForAStartingReplica(t *testing.T) {
	h := deployedHistory(releaseOf(want("shop_db", withData)), api.ReleaseRolledBack)
	h.Releases[1].Copies = []api.VolumeCopy{{Volume: "data", ID: "before", Time: time.Unix(0, 0)}}
	upgraded := want("shop_db", withData, imageOf("db:2"))

	const rollback = "  minictl stack rollback --to 1 shop"
	if got := DescribeChoices(h, upgraded); !strings.HasSuffix(got, "as it is now:\n"+rollback) {
		t.Errorf("with a copy that the earlier release has outdated:\n%s", got)
	}
	h.Releases[1].KeptVolumes = []string{"data"}
	if got := DescribeChoices(h, upgraded); !strings.HasSuffix(got, "stop db\n  minictl volume restore data --at before\n"+rollback) {
		t.Errorf("with a copy:\n%s", got)
	}
}

func TestPlanSaysWhatItRisks(t *testing.T) {
	state := stackOf(swarm.TaskStateStarting, want("db", withData, imageOf("db:2")))
	state.markStarting("db")
	earlier := releaseOf(want("db", withData, imageOf("db:1")))

	d := &Deployment{State: state, Target: Target{Release: earlier}, Steps: NewPlan(state, earlier, nil)}
	d.ExplainRisksToData()
	if got := fmt.Sprint(d.Steps[0].Reasons); !strings.Contains(got, "downgrade") || !strings.Contains(got, "interrupts") {
		t.Errorf("the reasons are %s", got)
	}
}

func TestSecondRolloutReturnsToTheScaleBeforeTheFirst(t *testing.T) {
	state := stackOf(swarm.TaskStateRunning, want("web", imageOf("app:2"), scaled(1)))
	d := &Deployment{
		History:    deployedHistory(releaseOf(want("web", scaled(1))), api.ReleaseDeploying),
		State:      state,
		Steps:      NewPlan(state, releaseOf(want("web", imageOf("app:3"), scaled(1))), nil),
		Superseded: &RollbackPlan{Restore: services(want("web", scaled(5)))},
	}

	if restored := d.PlanRollback().Restore; len(restored) != 1 || ReplicasOf(restored[0].Spec) != 5 {
		t.Errorf("the rollback restores %+v", restored)
	}
}
