package planning

import (
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/replica"
	"github.com/minictl/minictl/cmd/internal/services/verdict"
)

// rehearsal drives a rollout against a stack that the test changes.
type rehearsal struct {
	*Rollout
	t   *testing.T
	s   *State
	now time.Time
}

func rehearse(t *testing.T, s *State, services ...api.ReleaseService) *rehearsal {
	t.Helper()
	return &rehearsal{Rollout: NewRollout(NewPlan(s, releaseOf(services...), nil), s.CountExits()), t: t, s: s, now: time.Unix(1, 0)}
}

// begins begins what is due, and fails unless that is the named services.
func (r *rehearsal) begins(names string) {
	r.t.Helper()
	r.s.countReplicas()
	r.Observe(r.s, r.now)

	var got []string
	for _, p := range r.ReadySteps() {
		p.Begun = true
		r.s.storeService(p.ReleaseService)
		got = append(got, p.Spec.Name)
	}
	if strings.Join(got, " ") != names {
		r.t.Fatalf("%v begin, want %q", got, names)
	}
}

// ends fails unless the rollout has that fatal error, or none for "".
func (r *rehearsal) ends(text string) {
	r.t.Helper()
	r.s.countReplicas()
	r.Observe(r.s, r.now)

	got := ""
	if err := r.FatalError(); err != nil {
		got = err.Error()
	}
	if got != text {
		r.t.Fatalf("the rollout ends with %q, want %q", got, text)
	}
}

func TestOrderOfStart(t *testing.T) {
	r := rehearse(t, stackOf(""), want("db"), want("log", after("db", "service_started")), want("migrate", job, after("db", "service_healthy")),
		want("web", after("migrate", "service_completed_successfully")))

	r.begins("db")
	r.s.addTask("db", swarm.TaskStatePreparing)
	r.begins("")
	r.s.addTask("db", swarm.TaskStateStarting)
	r.begins("log")
	r.s.addTask("db", swarm.TaskStateRunning)
	r.begins("migrate")
	r.s.addTask("migrate", swarm.TaskStateRunning)
	r.begins("")
	r.s.addTask("migrate", swarm.TaskStateComplete)
	r.begins("web")

	r.s.addTask("log", swarm.TaskStateRunning)
	r.s.addTask("web", swarm.TaskStateRunning)
	r.ends("")
	if left := r.Pending(); len(left) > 0 {
		t.Errorf("%s is not done", left[0].Spec.Name)
	}
}

func TestOldReplicaIsNoProgress(t *testing.T) {
	r := rehearse(t, stackOf(swarm.TaskStateRunning, want("db")), want("db", imageOf("db:2")), want("web", after("db", "service_healthy")))
	r.begins("db")
	r.begins("")
	r.s.addTask("db", swarm.TaskStateRunning)
	r.begins("web")
}

func TestCrashesCountOnceTheOthersAreUp(t *testing.T) {
	r := rehearse(t, stackOf(""), want("db"), want("web"))
	r.begins("db web")
	r.s.addTask("db", swarm.TaskStateStarting)
	for range 5 {
		r.s.addTask("web", swarm.TaskStateFailed)
		r.ends("")
	}

	r.s.addTask("db", swarm.TaskStateRunning)
	for range verdict.MaxFailures {
		r.ends("")
		r.s.addTask("web", swarm.TaskStateFailed)
	}
	r.ends("web has failed: exit 9")
}

func TestDeployWithFiveCrashingReplicas(t *testing.T) {
	r := rehearse(t, stackOf(""), want("web", scaled(5)))
	r.begins("web")
	for i := range 11 { // each replica fails twice, and then the first one again
		r.ends("")
		r.s.addTask("web", swarm.TaskStateFailed).Slot = i%5 + 1
		for j := range r.s.Tasks {
			r.s.Tasks[j].Desired = swarm.TaskStateRunning // the leader has given up on none
		}
	}
	r.ends("web has failed: exit 10")
}

func TestNewLeaderCountsCrashesAnew(t *testing.T) {
	r := rehearse(t, stackOf(""), want("db"), want("web"))
	r.begins("db web")
	r.s.addTask("db", swarm.TaskStateStarting)
	for range 5 {
		r.s.addTask("web", swarm.TaskStateFailed)
		r.ends("")
	}
	r.s.addTask("db", swarm.TaskStateRunning)
	r.s.addTask("web", swarm.TaskStateRunning)

	r.Rollout = NewRollout(Plan{r.Services[0].Step, r.Services[1].Step}, nil)
	r.Services[0].Begun, r.Services[1].Begun = true, true
	for range verdict.MaxFailures {
		r.ends("")
		r.s.addTask("web", swarm.TaskStateFailed)
	}
	r.ends("web has failed: exit 10")
}

func TestFailureWithoutARestartIsFinal(t *testing.T) {
	r := rehearse(t, stackOf(""), want("db"), want("migrate", job))
	r.begins("db migrate")
	r.s.addTask("migrate", swarm.TaskStateFailed)
	r.ends("migrate has failed: exit 0")
}

func TestServerThatExitsWithZeroHasFailed(t *testing.T) {
	r := rehearse(t, stackOf(""), want("web", func(s *api.ReleaseService) {
		s.Spec.TaskTemplate.RestartPolicy = &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionOnFailure}
	}))
	r.begins("web")
	r.s.addTask("web", swarm.TaskStateComplete)
	r.ends("web has failed: its program exited with code 0")
}

func TestLoopByRestartPolicyIsToldTheWayOut(t *testing.T) {
	for delay, fails := range map[time.Duration]bool{time.Second: true, time.Minute: false} {
		r := rehearse(t, stackOf(""), want("worker", func(s *api.ReleaseService) {
			s.Spec.TaskTemplate.RestartPolicy = &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionAny, Delay: &delay}
		}))
		r.begins("worker")
		r.ends("")
		for range verdict.MaxFailures {
			r.s.addTask("worker", swarm.TaskStateComplete)
			r.Observe(r.s, r.now)
		}

		err := r.FatalError()
		const advice = "code 0; if it is meant to run again and again, set deploy: {restart_policy"
		if (err != nil) != fails || fails && !strings.Contains(err.Error(), advice) {
			t.Errorf("with a delay of %s: %v", delay, err)
		}
	}
}

func TestEarlierRunOfASpecDoesNotCount(t *testing.T) {
	s := stackOf(swarm.TaskStateRunning, want("web", noRestart))
	s.storeService(want("web", noRestart, imageOf("app:2")))
	s.addTask("web", swarm.TaskStateRunning)

	r := rehearse(t, s, want("web", noRestart))
	r.begins("web")
	r.ends("")
}

func TestPausedUpdateFailsTheRollout(t *testing.T) {
	r := rehearse(t, stackOf(swarm.TaskStateRunning, want("web")), want("web", imageOf("app:2")))
	back := newRollbackPlan(r.s, Plan{r.Services[0].Step}, r.s.RunningRelease())
	r.begins("web")
	r.s.addTask("web", swarm.TaskStateFailed)
	r.s.Service("web").UpdateStatus = &swarm.UpdateStatus{State: swarm.UpdateStatePaused}
	r.ends("web has failed: exit 1")

	if p := back.Steps(r.s, r.Rollout); len(p) != 1 || p[0].Action != update || p[0].Image() != "app:1" {
		t.Errorf("the way back is %+v", p.ToAPI())
	}
}

func TestRollbackOfAPausedUpdateKeepsTheEarlierContainers(t *testing.T) {
	for _, image := range []string{"app:1", "app:2"} {
		s := stackOf(swarm.TaskStateRunning, want("web"))
		before := s.Service("web").Spec
		steps := NewPlan(s, releaseOf(want("web", imageOf(image))), nil, "web")
		back := newRollbackPlan(s, steps, s.RunningRelease())

		r := &rehearsal{Rollout: NewRollout(steps, nil), t: t, s: s}
		r.begins("web")
		s.Service("web").PreviousSpec = &before
		s.Service("web").UpdateStatus = &swarm.UpdateStatus{State: swarm.UpdateStatePaused}

		if st := back.Steps(s, r.Rollout)[0]; st.Action == keep || st.Spec.TaskTemplate.ForceUpdate != before.TaskTemplate.ForceUpdate {
			t.Errorf("from %s: the way back is to %s with ForceUpdate %d", image, st.Action, st.Spec.TaskTemplate.ForceUpdate)
		}
	}
}

func TestRollbackKeepsAStopByContainer(t *testing.T) {
	for _, tc := range []struct {
		name         string
		image        string
		policy       func(*api.ReleaseService)
		stoppedSlots []int
		wantStopped  bool
	}{
		{"started", "app:1", scaled(2), []int{1, 2}, true},
		{"updated", "app:2", scaled(2), []int{1, 2}, true},
		{"without a restart policy", "app:2", noRestart, []int{1, 2}, true},
		{"one replica serves", "app:2", noRestart, []int{2}, false},
	} {
		s := stackOf(swarm.TaskStateRunning, want("db", tc.policy, scaled(2)))
		second := *s.Tasks[0]
		second.ID, second.Slot = "second", 2
		s.Tasks = append(s.Tasks, &second)
		for _, slot := range tc.stoppedSlots {
			task := s.Tasks[slot-1]
			task.Status.State, task.Status.Cause = swarm.TaskStateShutdown, replica.StoppedByUser
		}
		s.countReplicas()

		steps := NewPlan(s, releaseOf(want("db", tc.policy, scaled(2), imageOf(tc.image))), nil)
		back := newRollbackPlan(s, steps, s.RunningRelease())
		r := &rehearsal{Rollout: NewRollout(steps, nil), t: t, s: s}
		r.begins("db")
		s.addTask("db", swarm.TaskStateRunning)

		st := back.Steps(s, r.Rollout).Step("db")
		if st == nil || st.Image() != "app:1" || (st.Spec.Labels[api.LabelStopped] == "true") != tc.wantStopped {
			t.Errorf("%s: the way back is %+v", tc.name, st)
		}
	}
}

func TestAnotherServiceOfTheSameNameEndsARollout(t *testing.T) {
	r := rehearse(t, stackOf(swarm.TaskStateRunning, want("web")), want("web", imageOf("app:2")))
	r.begins("web")
	r.s.Service("web").ID = "another"
	r.ends("web has failed: it was changed meanwhile")
}

func TestReplicaWithoutAHost(t *testing.T) {
	r := rehearse(t, stackOf(""), want("web"))
	r.begins("web")
	r.s.addTask("web", swarm.TaskStatePending)
	r.ends("")
	r.now = r.now.Add(verdict.StuckTimeout)
	r.ends("web has failed: no suitable node")
}

func TestEarlierFaultUndoesOnlyItsDependents(t *testing.T) {
	for dependency, fatal := range map[string]string{"other": "", "db": "db has failed: no suitable node; this deploy has not changed it, and `minictl deploy --no-deps web` does not wait for it"} {
		s := stackOf(swarm.TaskStatePending, want("db"))
		r := rehearse(t, s, want("db"), want("web", after(dependency, "service_healthy")))
		r.ends("")
		r.now = r.now.Add(verdict.StuckTimeout)
		r.ends(fatal)
		if r.Failures() == nil {
			t.Error("the command succeeds although db does not run")
		}
	}
}

func TestOptionalDependency(t *testing.T) {
	r := rehearse(t, stackOf(""), want("seed", job), want("web", after("seed", "service_completed_successfully"), func(s *api.ReleaseService) {
		s.DependsOn[0].Required = false
	}))
	r.begins("seed")
	r.s.addTask("seed", swarm.TaskStateFailed)
	r.begins("web")
	r.ends("")
}

func TestConstraintThatNoHostMeets(t *testing.T) {
	r := rehearse(t, stackOf(swarm.TaskStateRunning, want("web")), want("web", func(s *api.ReleaseService) {
		s.Spec.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.hostname==typo"}}
	}))
	r.begins("web")
	r.s.Service("web").UpdateStatus = &swarm.UpdateStatus{State: swarm.UpdateStateUpdating}
	old := *r.s.Tasks[0]
	r.s.addTask("web", swarm.TaskStatePending)
	r.s.Tasks[0] = &old // it serves until its successor has a host

	r.ends("")
	r.now = r.now.Add(verdict.StuckTimeout)
	r.ends("web has failed: no suitable node")
}

func TestScalingAStoppedServiceStartsIt(t *testing.T) {
	r := rehearse(t, stackOf(swarm.TaskStateFailed, want("web", noRestart)), want("web", noRestart, scaled(2)))
	r.begins("web")
	r.ends("")
}

func TestEmptyFieldKeepsAReplica(t *testing.T) {
	s := stackOf(swarm.TaskStateRunning, want("web"))
	s.Tasks[0].Spec.Resources = &swarm.ResourceRequirements{}
	if s.countReplicas(); !s.ReplicaCounts["web"].HasAllReplicas() {
		t.Error("the replica does not count, and the leader would not replace it")
	}
}

func TestGlobalServiceThatFailsOnOneHost(t *testing.T) {
	for _, away := range []bool{false, true} {
		s := stackOf(swarm.TaskStateRunning, want("agent", global))
		other := *s.Tasks[0]
		other.Node, other.Status.State = "host2", swarm.TaskStateRejected
		if s.Tasks = append(s.Tasks, &other); away {
			s.Nodes[1].Status.State = swarm.NodeStateDown
		}

		if s.countReplicas(); s.ReplicaCounts["agent"].HasAllReplicas() != away {
			t.Errorf("the host is away: %t, and the service is whole: %t", away, !away)
		}

		agent := s.Service("agent")
		agent.Spec.TaskTemplate.Placement = &swarm.Placement{Constraints: []string{"node.id!=host2"}}
		if s.countReplicas(); !s.ReplicaCounts["agent"].HasAllReplicas() {
			t.Error("a host counts that the constraints now leave out")
		}
	}
}

func TestOrderHoldsThroughAnUnchangedService(t *testing.T) {
	app := want("app", after("db", "service_healthy"))
	r := rehearse(t, stackOf(swarm.TaskStateRunning, want("db"), app), want("db", imageOf("db:2")), app, want("web", after("app", "service_started")))
	r.begins("db")
	r.s.addTask("db", swarm.TaskStateStarting)
	r.begins("")
	r.s.addTask("db", swarm.TaskStateRunning)
	r.begins("web")
}

func TestGlobalDependencyIsAwaitedOnEveryHost(t *testing.T) {
	s := stackOf(swarm.TaskStateRunning, want("agent", global))
	old := *s.Tasks[0]
	old.ID, old.Node = "old", "host2"

	r := rehearse(t, s, want("agent", global, imageOf("app:2")), want("web", after("agent", "service_healthy")))
	r.begins("agent")
	s.addTask("agent", swarm.TaskStateRunning)
	s.Tasks = append(s.Tasks, &old)
	r.begins("")

	s.Nodes[1].Spec.Availability = swarm.NodeAvailabilityPause // no update comes there
	r.begins("web")
}

func TestPredecessorOnADeadHost(t *testing.T) {
	r := rehearse(t, stackOf(swarm.TaskStateRunning, want("db")), want("db", imageOf("db:2")))
	r.begins("db")
	next := r.s.addTask("db", swarm.TaskStateReady)
	next.Node, next.Desired, next.Status.Err = "host2", swarm.TaskStateReady, "host1 may still write"
	r.s.Tasks[0].Status.State = swarm.TaskStateRunning

	for _, state := range []swarm.NodeState{swarm.NodeStateReady, swarm.NodeStateDown} {
		r.s.Nodes[0].Status.State = state
		r.ends("")
		r.now = r.now.Add(verdict.StuckTimeout)
	}
	r.ends("db has failed: host1 may still write")
}

func TestLongWaitIsExplained(t *testing.T) {
	r := rehearse(t, stackOf(""), want("web"))
	r.begins("web")
	r.s.addTask("web", swarm.TaskStatePreparing)

	for _, status := range []string{"starting (0/1)", "host1 is still getting the image: minictl --node host1 pull app:1 shows how that goes"} {
		if r.ends(""); r.Status(r.Services[0]) != status {
			t.Errorf("the status is %q, want %q", r.Status(r.Services[0]), status)
		}
		r.now = r.now.Add(slowAfter)
	}

	r.s.Nodes[0].Status.State = swarm.NodeStateUnknown
	const want = "the daemon of host1 does not respond: see minictl cluster status"
	if r.ends(""); r.Status(r.Services[0]) != want {
		t.Errorf("the status is %q, want %q", r.Status(r.Services[0]), want)
	}
}

func TestRenamedServiceWaitsForItsData(t *testing.T) {
	s := stackOf(swarm.TaskStateRunning, want("db", withData))
	r := &rehearsal{Rollout: NewRollout(NewPlan(s, releaseOf(want("postgres", withData)), []string{"db"}), nil), t: t, s: s}
	s.Services = nil
	r.begins("")
	s.Tasks[0].Status.State = swarm.TaskStateShutdown
	r.begins("postgres")
}

func TestRemovedServiceEndsARollout(t *testing.T) {
	r := rehearse(t, stackOf(swarm.TaskStateRunning, want("db"), want("web")),
		want("db", imageOf("db:2")), want("web", imageOf("app:2"), after("db", api.ConditionHealthy)))
	back := newRollbackPlan(r.s, Plan{r.Services[0].Step, r.Services[1].Step}, r.s.RunningRelease())

	r.begins("db")
	r.s.Services = r.s.Services[:1]
	r.ends("web has failed: it was removed meanwhile")
	if p := back.Steps(r.s, r.Rollout); len(p) != 1 || p[0].Spec.Name != "db" {
		t.Errorf("the way back is %+v", p.ToAPI())
	}
}

func TestCrashLoopIsNeverDone(t *testing.T) {
	r := rehearse(t, stackOf(""), want("web"))
	r.begins("web")
	for range verdict.MaxFailures - 1 {
		r.s.addTask("web", swarm.TaskStateFailed)
		r.s.addTask("web", swarm.TaskStateRunning)
		if r.ends(""); len(r.Pending()) == 0 || !r.IsReady() {
			t.Fatalf("right after a crash, the status is %s", r.Status(r.Services[0]))
		}
		r.now = r.now.Add(verdict.StablePeriod / 2)
	}

	r.now = r.now.Add(verdict.StablePeriod)
	if r.ends(""); len(r.Pending()) > 0 {
		t.Error("a service that has calmed down is not done")
	}
}

func TestReplicaWithoutADaemonIsAwaited(t *testing.T) {
	r := rehearse(t, stackOf(""), want("web"))
	r.begins("web")
	r.s.addTask("web", swarm.TaskStateRunning)
	r.s.Nodes[0].Status.State = swarm.NodeStateUnknown

	for _, done := range []bool{false, true} {
		if r.ends(""); r.Services[0].Done != done {
			t.Errorf("it is done: %t", !done)
		}
		r.now = r.now.Add(verdict.StuckTimeout)
	}
}

func TestPausedReplicaIsNamed(t *testing.T) {
	const reason = "a replica is paused: run COMMAND"
	r := rehearse(t, stackOf(swarm.TaskStateRunning, want("db")), want("db"))
	r.begins("")
	r.s.ReplicaCounts[r.s.Service("db").ID] = api.ReplicaCount{Wanted: 1, UnpauseCommand: "COMMAND"}

	r.Observe(r.s, r.now)
	if got := r.Status(r.ProgressOf("db")); got != "waits: "+reason {
		t.Errorf("the status is %q", got)
	}

	r.Observe(r.s, r.now.Add(verdict.StuckTimeout))
	if err := r.Failures(); err == nil || !strings.HasSuffix(err.Error(), reason) || r.FatalError() != nil {
		t.Errorf("got %v and the fatal error %v; want the pause named, and no rollback", err, r.FatalError())
	}
}

func TestPortOfOneAddressIsNotNew(t *testing.T) {
	earlier := want("web", runOptions(`{"HostConfig":{"PortBindings":{"80/tcp":[{"HostIp":"127.0.0.1","HostPort":"8080"}]}}}`))
	r := rehearse(t, stackOf(swarm.TaskStateRunning, earlier), want("web", publishes(8080)))
	r.EarlierSpecs = []api.ReleaseService{earlier}

	service := &swarm.Service{Endpoint: swarm.Endpoint{Ports: []swarm.PortConfig{{PublishedPort: 8080}, {PublishedPort: 8081}}}}
	if got := strings.Join(r.newPorts(r.Services[0].Step, service), " "); got != "8081/tcp" {
		t.Errorf("the new ports are %q", got)
	}
}
