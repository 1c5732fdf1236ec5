package stack

import (
	"slices"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

func fromCompose(s *api.ReleaseService) {
	container := s.Spec.TaskTemplate.ContainerSpec
	if container.Labels == nil {
		container.Labels = map[string]string{}
	}
	container.Labels[api.LabelOwnNames] = "true"
}

func rules(restartUnhealthy string) func(*api.ReleaseService) {
	return func(s *api.ReleaseService) {
		fromCompose(s)
		s.Spec.Labels[api.LabelRestartUnhealthy] = restartUnhealthy
		s.Spec.Labels[api.LabelDefaultOrder] = "true"
	}
}

func TestExistingStackGetsTheRulesOnce(t *testing.T) {
	awaits := after("migrate", api.ConditionCompleted)
	state := stackOf(swarm.TaskStateComplete, want("migrate", job), want("seed", noRestart, fromCompose))
	state.store(want("web", fromCompose))
	state.addTask("web", swarm.TaskStateRunning)
	release := releaseOf(want("migrate", job), want("seed", noRestart, rules("5m0s")), want("web", awaits, rules("5m0s")))

	p := newPlan(state, release, nil)
	web := p.step("web")
	if web.Action != update || web.ReplacesContainers || web.isResponsible() || !slices.Equal(web.Reasons, []string{reasonGetsRules}) {
		t.Errorf("web's step is %+v", web)
	}
	if p.step("migrate").Action != keep || p.step("seed").Action != keep || !state.hasApplied(*p.step("seed")) {
		t.Errorf("a one-shot service is touched: %+v", p.toAPI())
	}
	if notes := p.notesOnRules(state); len(notes) != 1 {
		t.Errorf("the notes are %q", notes)
	}

	state.store(web.ReleaseService)
	if p := newPlan(state, release, nil); p.hasChanges() || p.notesOnRules(state) != nil {
		t.Errorf("the second plan is %+v", p.toAPI())
	}
}

func TestEarlierReleaseKeepsTheRules(t *testing.T) {
	state := stackOf(swarm.TaskStateRunning, want("db", rules("5m0s")), want("web", rules("never"), imageOf("app:2")))
	p := newPlan(state, releaseOf(want("db", fromCompose), want("web", fromCompose), want("gone", fromCompose)), nil)

	for name, label := range map[string]string{"db": "5m0s", "web": "never", "gone": "5m0s"} {
		if got := p.step(name).Spec.Labels[api.LabelRestartUnhealthy]; got != label {
			t.Errorf("%s has the label %q, want %q", name, got, label)
		}
	}
	if p.step("db").Action != keep || len(p.step("web").Reasons) != 1 {
		t.Errorf("the plan is %+v", p.toAPI())
	}
}

func TestDiffNamesRestartUnhealthy(t *testing.T) {
	got := diff(want("web", rules("5m0s")).Spec, want("web", rules("never")).Spec)
	if !slices.Equal(got, []string{"~ x-restart-unhealthy: 5m0s → never"}) {
		t.Errorf("got %q", got)
	}
}

func TestPlanSaysThatAPortlessReplicaStopsFirst(t *testing.T) {
	for _, isPortless := range []bool{true, false} {
		startsFirst := func(s *api.ReleaseService) {
			s.Spec.UpdateConfig = &swarm.UpdateConfig{Order: swarm.UpdateOrderStartFirst}
		}
		state := stackOf(swarm.TaskStateRunning, want("beat", rules("5m0s"), scaled(1), startsFirst))
		state.replicaCounts["beat"] = api.ReplicaCount{Wanted: 1, Running: 1, Portless: isPortless}

		reasons := newPlan(state, releaseOf(want("beat", rules("5m0s"), scaled(1), startsFirst, imageOf("app:2"))), nil)[0].Reasons
		const line = "stops first, because it listens on no port; if two can run at once, set deploy: {update_config: {order: start-first}}"
		if slices.Contains(reasons, line) != isPortless {
			t.Errorf("portless: %t, and the reasons are %q", isPortless, reasons)
		}
	}
}

func TestPlanSaysWhichDataTwoReplicasCanShare(t *testing.T) {
	withData := func(s *api.ReleaseService) {
		s.Spec.UpdateConfig = &swarm.UpdateConfig{Order: swarm.UpdateOrderStopFirst}
		s.Spec.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: "data", Target: "/data"}}
	}
	state := stackOf(swarm.TaskStateRunning, want("web", scaled(1), withData))
	reasons := newPlan(state, releaseOf(want("web", scaled(1), withData, imageOf("app:2"))), nil)[0].Reasons
	wantParts(t, reasons[len(reasons)-1], "uploads, and none of a program's own state; order: start-first")
}
