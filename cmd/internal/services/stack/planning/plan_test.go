package planning

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestDiffIgnoresWhatTheDaemonAdds(t *testing.T) {
	sent := want("web", publishes(80), func(s *api.ReleaseService) {
		s.Spec.UpdateConfig = &swarm.UpdateConfig{Parallelism: 1}
		s.Spec.TaskTemplate.RestartPolicy = &swarm.RestartPolicy{}
		s.Spec.TaskTemplate.ContainerSpec.Secrets = []*swarm.SecretReference{{SecretName: "k", File: &swarm.SecretReferenceFileTarget{Name: "k"}}}
	}).Spec

	stored := api.CloneSpec(sent)
	stored.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(1))}
	stored.UpdateConfig.FailureAction, stored.UpdateConfig.Order = "pause", "stop-first"
	stored.EndpointSpec = &swarm.EndpointSpec{Mode: "vip", Ports: []swarm.PortConfig{{TargetPort: 80, PublishedPort: 80, Protocol: "tcp", PublishMode: "ingress"}}}
	task := &stored.TaskTemplate
	task.Runtime, task.ForceUpdate, task.ContainerSpec.Isolation, task.ContainerSpec.Secrets[0].SecretID = "container", 3, "default", "id"
	task.RestartPolicy = &swarm.RestartPolicy{Condition: "any", MaxAttempts: new(uint64)}
	task.Placement = &swarm.Placement{Platforms: []swarm.Platform{{OS: "linux"}}}

	if changes := diff(stored, sent); len(changes) > 0 {
		t.Errorf("changes: %q", changes)
	}
}

func TestDiffNamesChangesWithoutTheirValues(t *testing.T) {
	spec := func(secret string, more func(*swarm.ContainerSpec)) swarm.ServiceSpec {
		s := want("web").Spec
		c := s.TaskTemplate.ContainerSpec
		c.Env, c.Args = []string{"SAME=1", "PASSWORD=" + secret}, []string{"--token", secret}
		c.Labels = map[string]string{"auth": secret, api.LabelRunOptions: fmt.Sprintf(`{"HostConfig":{"ShmSize":%d,"Privileged":true}}`, len(secret))}
		more(c)
		return s
	}

	was := spec("tulip", func(c *swarm.ContainerSpec) { c.Mounts = []mount.Mount{{Source: "/a", Target: "/old"}} })
	now := spec("hunter2", func(c *swarm.ContainerSpec) { c.Image, c.ReadOnly = "app:2@sha256:0123456789abcdef", true })
	now.Mode.Replicated = &swarm.ReplicatedService{Replicas: new(uint64(0))}

	expected := []string{
		"~ command", "~ environment PASSWORD", "~ image: app:1 → app:2@0123456789ab", "~ label auth", "- mount /old", "+ read_only",
		"~ replicas: 1 → 0", "~ shm_size",
	}
	if got := diff(was, now); !slices.Equal(got, expected) {
		t.Errorf("got  %q\nwant %q", got, expected)
	}
}

func TestPlanSaysThatAPortCloses(t *testing.T) {
	renumbered := func(s *api.ReleaseService) { s.Spec.EndpointSpec.Ports[0].PublishedPort = 81 }
	there := stackOf(swarm.TaskStateRunning, want("web", publishes(80)))

	if why := NewPlan(there, releaseOf(want("web", publishes(80), renumbered)), nil)[0].Reasons; !strings.Contains(fmt.Sprint(why), "80/tcp closes") {
		t.Errorf("a new number: %q", why)
	}
	if why := NewPlan(there, releaseOf(want("web")), nil)[0].Reasons; len(why) != 1 {
		t.Errorf("no port: %q", why)
	}
}

func TestPlan(t *testing.T) {
	const running, complete, failed = swarm.TaskStateRunning, swarm.TaskStateComplete, swarm.TaskStateFailed
	follows := func(s *api.ReleaseService) { s.DependsOn = []api.Dependency{{Service: "db", Restart: true}} }
	named := runOptions(`{"Name": "front"}`)

	awaits := func(name string) func(*api.ReleaseService) { return after(name, api.ConditionCompleted) }
	schema, migrate := want("schema", job), want("migrate", job, awaits("schema"))
	migrated := stackOf(complete, schema, migrate)
	migrated.storeService(want("web"))
	migrated.addTask("web", running)

	stopped := stackOf(complete, want("schema", job, func(s *api.ReleaseService) { s.Spec.Labels[api.LabelStopped] = "true" }))

	keyed := want("web", func(s *api.ReleaseService) {
		s.Spec.TaskTemplate.ContainerSpec.Secrets = []*swarm.SecretReference{{SecretName: "key", SecretID: "old"}}
	})
	rekeyed := stackOf(running, keyed)
	rekeyed.Secrets = []SecretOrConfig{{"new", swarm.Annotations{Name: "key"}}}

	lost := stackOf(running, want("web", noRestart))
	lost.Nodes[0].Status.State, lost.Tasks[0].Desired = swarm.NodeStateDown, swarm.TaskStateShutdown
	lost.countReplicas()

	for name, c := range map[string]struct {
		there    *State
		release  *api.ReleaseSpec
		unwanted []string
		steps    string
	}{
		"new":                      {stackOf(running), releaseOf(want("web")), nil, "create web"},
		"unchanged":                {stackOf(running, want("web")), releaseOf(want("web")), nil, "keep web"},
		"changed":                  {stackOf(running, want("web")), releaseOf(want("web", imageOf("app:2"))), nil, "update web"},
		"another mode":             {stackOf(running, want("init")), releaseOf(want("init", job)), nil, "replace init"},
		"a one-shot that has run":  {stackOf(complete, want("init", noRestart)), releaseOf(want("init", noRestart)), nil, "keep init"},
		"a one-shot that failed":   {stackOf(failed, want("init", job)), releaseOf(want("init", job)), nil, "restart init"},
		"one that restarts itself": {stackOf(failed, want("web")), releaseOf(want("web")), nil, "keep web"},
		"an orphan":                {stackOf(running, want("old")), releaseOf(want("web")), nil, "create web"},
		"a pruned orphan":          {stackOf(running, want("old")), releaseOf(want("web")), []string{"old"}, "create web, remove old"},
		"an orphan's port": {
			stackOf(running, want("old", publishes(80))), releaseOf(want("web", publishes(80))), []string{"old"}, "create web, remove old early",
		},
		"a secret's former content": {rekeyed, releaseOf(keyed), nil, "restart web"},
		"on a dead host":            {lost, releaseOf(want("web", noRestart)), nil, "restart web"},
		"an orphan's name":          {stackOf(running, want("old", named)), releaseOf(want("web", named)), []string{"old"}, "create web, remove old early"},
		"data that an orphan has shared": {
			stackOf(running, want("old", withData), want("web", withData)), releaseOf(want("web", withData)), []string{"old"}, "keep web, remove old",
		},
		"data that may have another name": {
			stackOf(running, want("old", withData)), releaseOf(want("web", mounting(mount.Mount{Source: "/srv"}))), []string{"old"},
			"create web, remove old early",
		},
		"swapped ports": {
			stackOf(running, want("a", publishes(1)), want("b", publishes(2))), releaseOf(want("a", publishes(2)), want("b", publishes(1))), nil,
			"update a frees a port, update b frees a port",
		},
		"a dependency is scaled": {
			stackOf(running, want("db"), want("web")), releaseOf(want("db", scaled(2)), want("web", follows)), nil, "update db, keep web",
		},
		"a dependency is new": {stackOf(running, want("web")), releaseOf(want("db"), want("web", follows)), nil, "create db, keep web"},
		"a one-shot that an update waits for": {
			migrated, releaseOf(schema, migrate, want("web", imageOf("app:2"), awaits("migrate"))), nil, "restart schema, restart migrate, update web",
		},
		"a one-shot that scaling waits for": {
			migrated, releaseOf(schema, migrate, want("web", scaled(2), awaits("migrate"))), nil, "keep schema, keep migrate, update web",
		},
		"a one-shot that is stopped": {stopped, releaseOf(schema, want("web", awaits("schema"))), nil, "restart schema, create web"},
		"a one-shot that still runs": {
			stackOf(running, schema), releaseOf(schema, want("web", awaits("schema"))), nil, "keep schema, create web",
		},
		"depends_on with restart": {
			stackOf(running, want("db"), want("web")), releaseOf(want("db", imageOf("db:2")), want("web", follows)), nil, "update db, restart web",
		},
	} {
		var steps []string
		for _, st := range NewPlan(c.there, c.release, c.unwanted) {
			text := fmt.Sprint(st.Action, " ", st.Spec.Name)
			if st.RemoveFirst {
				text += " early"
			}
			if st.FreedPorts != nil {
				text += " frees a port"
			}
			steps = append(steps, text)
		}
		if got := strings.Join(steps, ", "); got != c.steps {
			t.Errorf("%s: %s, want %s", name, got, c.steps)
		}
	}
}

func TestRollbackRepeatsNoOneShot(t *testing.T) {
	s := stackOf(swarm.TaskStateComplete, want("migrate", job, imageOf("app:2")), want("seed", noRestart, imageOf("app:2")))
	earlier := releaseOf(want("migrate", job), want("seed", noRestart), want("web", noRestart))

	for range 2 { // the second time they are halted already
		back, left := withOneShotsStopped(s, earlier)
		if len(back.Services) != 3 || !slices.Equal(left, []string{"migrate", "seed"}) {
			t.Fatalf("%d services go back, and %v are left", len(back.Services), left)
		}

		for _, v := range back.Services {
			if stopped := v.Spec.Labels[api.LabelStopped] == "true"; stopped == (v.Spec.Name == "web") {
				t.Errorf("%s goes back stopped: %t", v.Spec.Name, stopped)
			}
			s.storeService(v)
		}
	}
}

func TestRollbackRepeatsNothingThatHadFailed(t *testing.T) {
	s := stackOf(swarm.TaskStateFailed, want("seed", noRestart), want("fix", noRestart), want("web"))
	p := NewPlan(s, releaseOf(want("seed", noRestart), want("fix", noRestart, imageOf("app:2")), want("web", imageOf("app:2"))), nil)
	if back := newRollbackPlan(s, p, s.RunningRelease()).Restore; len(back) != 1 || back[0].Spec.Name != "web" {
		t.Errorf("%+v go back", back)
	}
}

func TestRestartIsForcedOnce(t *testing.T) {
	s := stackOf(swarm.TaskStateFailed, want("web", noRestart))
	again := NewPlan(s, releaseOf(want("web", noRestart)), nil)[0]
	if !s.forcesRestart(&again) {
		t.Fatalf("the restart is %+v", again.Spec.TaskTemplate)
	}

	s.storeService(again.ReleaseService)
	s.addTask("web", swarm.TaskStateRunning)
	if next := NewPlan(s, releaseOf(want("web", noRestart)), nil)[0]; next.Action != keep || s.forcesRestart(&next) {
		t.Errorf("the next deploy would %s the service", next.Action)
	}
}

func TestConflictsComeAllAtOnce(t *testing.T) {
	foreign, named := func(s *api.ReleaseService) { s.Spec.Labels = nil }, runOptions(`{"Name": "front"}`)
	s := stackOf(swarm.TaskStateRunning, want("proxy", foreign, publishes(80)), want("db", foreign), want("old", named), want("api", publishes(81)))

	got := Conflicts(s, releaseOf(want("web", publishes(80), named), want("db", publishes(81)), want("api")), nil)
	begin := []string{"port 80/tcp of web", "the container name front of web is still used by old", "service db"}
	if !slices.EqualFunc(got, begin, strings.HasPrefix) {
		t.Errorf("conflicts:\n%s", strings.Join(got, "\n"))
	}
}
