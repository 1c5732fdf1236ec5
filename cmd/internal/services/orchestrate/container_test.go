package orchestrate

import (
	"slices"
	"testing"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/object/objecttest"
	"github.com/minictl/minictl/cmd/internal/services/replica"
)

// deployed returns three hosts on which the only replica of a compose service has run for a minute, as the task t001 on n1.
func deployed(t *testing.T, changes ...func(*swarm.ServiceSpec)) *sim {
	t.Helper()
	w := newSim(t, 3)
	w.create("web", 1, append([]func(*swarm.ServiceSpec){fromCompose}, changes...)...)
	w.run(time.Minute)
	wantLive(t, w, "web", "1:n1:v1:running")
	return w
}

// wantFirstContainer checks that the replica runs, in the container that it had at first.
func wantFirstContainer(t *testing.T, w *sim) {
	t.Helper()
	wantLive(t, w, "web", "1:n1:v1:running")
	if first := w.tasks["t001"]; first == nil || !live(first) || first.Retired {
		t.Errorf("the replica has another container:\n%s", w)
	}
}

// report changes a task's status as its host would.
func (w *sim) report(id string, change func(*status)) {
	st := w.hosts[id]
	change(&st)
	st = objecttest.WithEnd(st)
	w.hosts[id] = st
	changed := *w.tasks[id]
	changed.Status = st
	w.tasks[id] = &changed
}

func stoppedByUser(st *status) {
	st.State = swarm.TaskStateShutdown
	st.Cause = replica.StoppedByUser
}

var (
	neverRestarted = policy(swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionNone})
	rolledBack     = updating(swarm.UpdateConfig{Parallelism: 1, FailureAction: swarm.UpdateFailureActionRollback})
)

func TestReplicaKeepsItsContainer(t *testing.T) {
	for name, happen := range map[string]func(*sim){
		"crashes": func(w *sim) {
			w.breaks = running
			w.run(2 * time.Minute)
			w.breaks = never
		},
		"a reboot": func(w *sim) { w.back(1, true) },
		"compose stop and start": func(w *sim) {
			w.setStopped("web", "true")
			w.run(time.Minute)
			w.setStopped("web", "")
		},
		"a start before the stop is over": func(w *sim) {
			w.lasts = always
			w.setStopped("web", "true")
			w.run(2 * time.Second)
			w.setStopped("web", "")
			w.run(time.Minute)
			w.lasts = never
		},
		"a restart": func(w *sim) {
			w.tasks["t001"].Restart = true
			w.run(time.Minute)
			if task := w.tasks["t001"]; task.Restart || task.Status.Run != 1 {
				w.Errorf("it has not been restarted once:\n%s", w)
			}
		},
		"a failed update": func(w *sim) {
			w.breaks = func(task *object.Task) bool { return running(task) && isImage("v2")(task) }
			w.update("web", image("v2"))
		},
	} {
		for storage, change := range map[string]func(*swarm.ServiceSpec){"no data": mounting(), "data": volumes("data")} {
			t.Run(name+" with "+storage, func(t *testing.T) {
				w := deployed(t, rolledBack, change)
				happen(w)
				w.run(time.Minute)
				wantFirstContainer(t, w)
			})
		}
	}
}

func TestStoppedContainerStaysStoppedUntilItIsStarted(t *testing.T) {
	for name, change := range map[string]func(*swarm.ServiceSpec){"always": mounting(), "no": neverRestarted} {
		t.Run(name, func(t *testing.T) {
			w := deployed(t, change)
			w.report("t001", stoppedByUser)
			w.run(time.Minute)
			w.down(1)
			w.run(time.Minute)
			w.back(1, true)
			w.update("web", scale(1))
			w.run(time.Minute)
			wantLive(t, w, "web", "")

			w.report("t001", func(st *status) { st.StartRequested = w.services["web"].Version })
			w.run(10 * time.Second)
			wantFirstContainer(t, w)
		})
	}
}

func TestHostCannotHaveASwarmTaskRepeated(t *testing.T) {
	w := newSim(t, 3)
	w.create("web", 1, neverRestarted)
	w.run(time.Minute)

	w.report("t001", func(st *status) { st.State, st.StartRequested = swarm.TaskStateFailed, w.services["web"].Version })
	w.run(time.Minute)
	wantLive(t, w, "web", "")
}

func TestContainerStartsItsStoppedService(t *testing.T) {
	w := deployed(t)
	w.setStopped("web", "true")
	w.run(time.Minute)

	w.report("t001", func(st *status) { st.StartRequested = w.services["web"].Version - 1 })
	w.run(time.Minute)
	wantLive(t, w, "web", "") // that request is from before the stop

	w.report("t001", func(st *status) { st.StartRequested = w.services["web"].Version })
	w.run(10 * time.Second)
	wantFirstContainer(t, w)
}

func TestRebootDoesNotReviveAReplacedReplica(t *testing.T) {
	w := deployed(t)
	w.down(1)
	w.run(time.Minute)
	w.back(1, true)
	w.run(time.Minute)
	wantLive(t, w, "web", "1:n2:v1:running")
	if !w.tasks["t001"].Retired {
		t.Errorf("the first host keeps its outdated container:\n%s", w)
	}
}

func TestReplacedContainerIsRemovedAfterTheDeploy(t *testing.T) {
	w := deployed(t, rolledBack)
	w.stack.Rollout = &api.StackRollout{State: api.ReleaseDeploying}
	w.update("web", image("v2"))
	w.run(time.Minute)
	if w.tasks["t001"].Retired {
		t.Fatalf("the stack's rollback would not find the container:\n%s", w)
	}

	w.stack.Rollout.State = api.ReleaseDeployed
	w.run(deployPoll + time.Second)
	if !w.tasks["t001"].Retired {
		t.Errorf("the container stays:\n%s", w)
	}
}

func TestFailedContainerStaysUntilTheNextUpdate(t *testing.T) {
	w := deployed(t, rolledBack)
	w.breaks = func(task *object.Task) bool { return running(task) && isImage("v2")(task) }
	w.update("web", image("v2"))
	w.run(time.Minute)
	if w.tasks["t002"].Retired {
		t.Fatalf("the evidence is gone:\n%s", w)
	}

	w.update("web", image("v3"))
	w.run(time.Minute)
	if !w.tasks["t001"].Retired || !w.tasks["t002"].Retired {
		t.Errorf("containers stay:\n%s", w)
	}
}

func TestUnhealthyReleaseIsRolledBackUnlessItIsStartingOnData(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*swarm.ServiceSpec)
		want   string
	}{
		{"no data", mounting(), "1:n1:v1:running"},
		{"data", volumes("data"), "1:n1:v2:starting"},
		{"data that does not matter", func(s *swarm.ServiceSpec) { volumes("data")(s); anywhere(s) }, "1:n1:v1:running"},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := deployed(t, rolledBack, c.change)
			w.sickens = isImage("v2")
			w.update("web", image("v2"))
			w.run(time.Hour)
			wantLive(t, w, "web", c.want)
		})
	}
}

func TestLastingReplicaTriesEachHostOnlyWhileItHasNeverWorked(t *testing.T) {
	w := newSim(t, 3)
	w.create("web", 1, fromCompose)
	w.breaks = running
	w.run(10 * time.Minute)

	var hosts []string
	for _, task := range w.sorted() {
		hosts = append(hosts, task.Node)
	}
	if !slices.Equal(hosts, []string{"n1", "n2", "n3"}) {
		t.Errorf("the replica has been on %v", hosts)
	}
}

func TestDeployEndsTheBackoffOfALastingReplica(t *testing.T) {
	w := deployed(t)
	w.breaks = running
	w.step()
	if task := w.tasks["t001"]; !task.AwaitsRestart() || task.DeployRun != 0 {
		t.Fatalf("after a crash:\n%s", w)
	}

	w.stack.Rollout = &api.StackRollout{State: api.ReleaseDeploying}
	w.plan()
	if task := w.tasks["t001"]; task.DeployRun != task.Status.Run {
		t.Errorf("the host is not told of the deploy: %+v", task)
	}
}

var rolledBackStartFirst = updating(swarm.UpdateConfig{
	Parallelism: 1, Order: swarm.UpdateOrderStartFirst, FailureAction: swarm.UpdateFailureActionRollback,
})

func TestStopLastsAfterAFailedUpdate(t *testing.T) {
	w := deployed(t, rolledBackStartFirst)
	w.breaks = isImage("v2")
	w.update("web", image("v2"))
	w.run(time.Minute)

	w.report("t001", stoppedByUser)
	w.run(time.Minute)
	wantLive(t, w, "web", "")

	w.report("t001", func(st *status) { st.StartRequested = w.services["web"].Version })
	w.run(10 * time.Second)
	wantFirstContainer(t, w)
}

func TestFullHistoryDoesNotCostTheContainer(t *testing.T) {
	w := deployed(t, rolledBackStartFirst)
	w.settings.Spec.Orchestration.TaskHistoryRetentionLimit = new(int64(1))
	w.back(1, true)
	w.run(time.Minute)
	wantFirstContainer(t, w)
}

func TestMoveEndsIfALastingSuccessorFails(t *testing.T) {
	isOnSecondHost := func(task *object.Task) bool { return task.Node == "n2" && task.State() == swarm.TaskStateStarting }
	for name, spoil := range map[string]func(*sim){
		"crashes":   func(w *sim) { w.breaks = isOnSecondHost },
		"unhealthy": func(w *sim) { w.sickens = isOnSecondHost },
	} {
		t.Run("an evacuation gives up: "+name, func(t *testing.T) {
			w := deployed(t, updating(swarm.UpdateConfig{Order: swarm.UpdateOrderStartFirst}))
			spoil(w)
			w.services["web"].Evacuate = "n1"
			w.run(time.Minute)
			wantFirstContainer(t, w)
			if w.services["web"].Evacuate != "" {
				t.Error("the request has not ended")
			}
		})
		t.Run("a drain tries the next host: "+name, func(t *testing.T) {
			w := deployed(t)
			spoil(w)
			w.node(1).Spec.Availability = swarm.NodeAvailabilityDrain
			w.run(2 * time.Minute)
			wantLive(t, w, "web", "1:n3:v1:running")
		})
	}
}

func TestContainerThatHasRecoveredIsNoEvidence(t *testing.T) {
	w := deployed(t)
	w.report("t001", func(st *status) {
		st.Exits = []replica.Run{{End: st.Time, ExitCode: 1, Cause: replica.Crashed}}
		st.ExitCount = 1
	})
	w.run(time.Hour)
	w.update("web", image("v2"))
	w.run(time.Minute)
	if !w.tasks["t001"].Retired {
		t.Errorf("a rollback, however late, would return to the container:\n%s", w)
	}
}
