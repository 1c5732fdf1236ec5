package planning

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

func TestOrderOfUpdatesChangesNoContainer(t *testing.T) {
	withoutOrder := func(s *api.ReleaseService) {
		rules("5m0s")(s)
		delete(s.Spec.Labels, api.LabelDefaultOrder)
	}
	awaits := after("seed", api.ConditionCompleted)
	state := stackOf(swarm.TaskStateComplete, want("seed", noRestart, withoutOrder))
	env := func(variables ...string) func(*api.ReleaseService) {
		return func(s *api.ReleaseService) { s.Spec.TaskTemplate.ContainerSpec.Env = variables }
	}
	state.storeService(want("web", withoutOrder, env("B=2", "A=1")))
	state.addTask("web", swarm.TaskStateRunning)
	release := releaseOf(want("seed", noRestart, rules("5m0s")), want("web", awaits, rules("5m0s"), env("A=1", "B=2")))

	p := NewPlan(state, release, nil)
	web := p.Step("web")
	if web.Action != update || web.replacesReplicas() || !slices.Equal(web.Reasons, []string{"~ order of updates"}) {
		t.Errorf("web's step is %+v", web)
	}
	if got := web.Spec.TaskTemplate.ContainerSpec.Env; got[0] != "B=2" {
		t.Errorf("the orchestrator would replace the replicas for %q", got)
	}
	if p.Step("seed").Action != keep || !state.hasSpec(p.Step("seed").Spec) {
		t.Errorf("a one-shot service is touched: %+v", p.ToAPI())
	}

	state.storeService(web.ReleaseService)
	if p := NewPlan(state, release, nil); p.HasChanges() {
		t.Errorf("the second plan is %+v", p.ToAPI())
	}
	if back, notRun := withOneShotsStopped(state, release); len(back.Services) != 1 || notRun != nil {
		t.Errorf("a rollback touches the one-shot service: %+v", back)
	}
}

func TestMissingLabelsAreFilledIn(t *testing.T) {
	mountsSocket := func(s *api.ReleaseService) {
		s.Spec.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeBind, Source: "/run/docker.sock", Target: "/s"}}
	}
	web := want("web", rules("never"), mountsSocket)
	web.Spec.TaskTemplate.ContainerSpec.Labels[api.LabelDockerSocket] = api.SocketOfDocker
	state := stackOf(swarm.TaskStateRunning, web)
	release := releaseOf(want("web", fromCompose, mountsSocket), want("new", fromCompose), want("job", fromCompose, job), want("plain"))
	FillInLabels(state, release)

	for name, label := range map[string]string{"web": "never", "new": "5m0s", "job": "", "plain": ""} {
		if got := release.Service(name).Spec.Labels[api.LabelRestartUnhealthy]; got != label {
			t.Errorf("%s has the label %q, want %q", name, got, label)
		}
	}
	if p := NewPlan(state, release, nil); p.Step("web").Action != keep {
		t.Errorf("the plan is %+v", p.ToAPI())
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
		state.ReplicaCounts["beat"] = api.ReplicaCount{Wanted: 1, Running: 1, Portless: isPortless}

		reasons := NewPlan(state, releaseOf(want("beat", rules("5m0s"), scaled(1), startsFirst, imageOf("app:2"))), nil)[0].Reasons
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
	reasons := NewPlan(state, releaseOf(want("web", scaled(1), withData, imageOf("app:2"))), nil)[0].Reasons
	wantParts(t, reasons[len(reasons)-1], "uploads, and none of a program's own state; order: start-first")
}

func TestLeaderFillsInTheOrderThatAFileLeavesOpen(t *testing.T) {
	ordered := func(update swarm.UpdateOrder) func(*api.ReleaseService) {
		return func(s *api.ReleaseService) {
			fromCompose(s)
			s.Spec.UpdateConfig, s.Spec.RollbackConfig = &swarm.UpdateConfig{Order: update}, &swarm.UpdateConfig{}
		}
	}
	withData := func(s *api.ReleaseService) {
		s.Spec.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{{Type: mount.TypeVolume, Source: "data", Target: "/data"}}
	}
	joinsVPN := func(s *api.ReleaseService) {
		s.Spec.TaskTemplate.ContainerSpec.Labels[api.LabelRunOptions] = `{"HostConfig":{"NetworkMode":"service:vpn"}}`
	}
	state := stackOf(swarm.TaskStateRunning, want("client", fromCompose, joinsVPN))
	release := releaseOf(want("web", ordered("")), want("db", ordered(""), withData), want("vpn", ordered("")),
		want("uploads", ordered(swarm.UpdateOrderStartFirst), withData))

	FillInOrders(state, release, nil)
	for name, order := range map[string]swarm.UpdateOrder{"web": "start-first", "db": "stop-first", "vpn": "stop-first", "uploads": "start-first"} {
		if spec := release.Service(name).Spec; spec.UpdateConfig.Order != order || spec.RollbackConfig.Order != order {
			t.Errorf("%s updates %s and rolls back %s, want %s", name, spec.UpdateConfig.Order, spec.RollbackConfig.Order, order)
		}
	}
}
