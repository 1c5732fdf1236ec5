package agent

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/object/objecttest"
	"github.com/minictl/minictl/cmd/internal/services/replica"
)

// composeTask returns the task of a compose service with restart: always.
func composeTask() *object.Task {
	t := &object.Task{ID: "t", Service: "s", Name: "web", Node: "host1", Slot: 1, Desired: swarm.TaskStateRunning}
	t.Spec.ContainerSpec = &swarm.ContainerSpec{Image: "web:1", Labels: map[string]string{api.LabelOwnNames: "true"}}
	t.Spec.RestartPolicy = &swarm.RestartPolicy{Condition: swarm.RestartPolicyConditionAny, Delay: new(time.Second)}
	return t
}

func composeService(labels map[string]string) *object.Service {
	s := &object.Service{ID: "s", Version: 1}
	s.Spec.Labels = labels
	s.Spec.Mode.Replicated = &swarm.ReplicatedService{}
	return s
}

// startServing returns a host on which a task has run for a minute.
func startServing(t *testing.T, task *object.Task, serviceLabels map[string]string) *rig {
	t.Helper()
	r := newRig(t)
	r.pid = 1 << 23 // no such process
	r.put(object.KeyService+"s", composeService(serviceLabels))
	r.put(object.KeyTask+"t", task)
	r.pass(time.Minute)
	r.with(func() { r.deeds = nil })
	return r
}

// hasRestarted checks that the container has been started once since the last check, and serves.
func (r *rig) hasRestarted() object.Status {
	r.t.Helper()
	return r.is(swarm.TaskStateRunning, "start "+it, "serve "+it, "serve "+it)
}

func (r *rig) wantContainer(state container.ContainerState, restartCount int) {
	r.t.Helper()
	synctest.Wait()
	c, err := r.ContainerInspect(context.Background(), it, false)
	if err != nil || c.State.Status != state || c.RestartCount != restartCount {
		r.t.Errorf("the container is %+v after %d restarts (%v); want %s after %d", c.State, c.RestartCount, err, state, restartCount)
	}
}

func (r *rig) userStops() {
	r.with(func() { r.stopped, r.userStopped = true, true })
	r.exits(it, 143)
}

// userStarts returns the channel on which the result of a user's start arrives.
func (r *rig) userStarts() <-chan error { return r.userStartsContainer(it) }

func (r *rig) userStartsContainer(id string) <-chan error {
	result := make(chan error, 1)
	go func() {
		isHandled, err := r.agent.StartContainer(r.t.Context(), id)
		if !isHandled {
			err = errors.New("the start is left to the engine")
		}
		result <- err
	}()
	r.pass(time.Second)
	return result
}

func TestCrashRestartsTheSameContainer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startServing(t, composeTask(), nil)
		r.exits(it, 3)
		st := r.is(swarm.TaskStateStarting)
		r.wantContainer(container.StateRestarting, 1)
		if exit := st.Exits[0]; st.ExitCount != 1 || exit.ExitCode != 3 || exit.Cause != replica.Crashed || exit.WasShort() || st.PID != 0 {
			t.Errorf("the status is %+v", st)
		}

		r.pass(time.Second)
		r.hasRestarted()
		r.wantContainer(container.StateRunning, 1)
	})
}

// crashOften has the container crash until its restart is a minute away.
func (r *rig) crashOften() {
	for i := range 12 {
		r.exits(it, 1)
		if i < 11 {
			r.pass(max(time.Second, min(100*time.Millisecond<<i, time.Minute)))
		}
	}
	r.pass(10 * time.Second)
	r.wantContainer(container.StateRestarting, 12)
	r.with(func() { r.deeds = nil })
}

func TestBackoffEnds(t *testing.T) {
	for name, happen := range map[string]func(*rig){
		"after a minute": func(r *rig) { r.pass(50 * time.Second) },
		"after a minute, also under a new daemon": func(r *rig) {
			r.end()
			r.begin()
			r.pass(45 * time.Second)
			r.is(swarm.TaskStateStarting)
			r.pass(5 * time.Second)
		},
		"with an update": func(r *rig) {
			service := composeService(nil)
			service.Version++
			r.put(object.KeyService+"s", service)
			r.pass(backoffPause)
		},
		"with a deploy": func(r *rig) {
			task := composeTask()
			task.DeployRun = 12
			r.put(object.KeyTask+"t", task)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := startServing(t, composeTask(), nil)
				r.crashOften()
				happen(r)
				if st := r.hasRestarted(); st.ExitCount != 12 || len(st.Exits) != replica.ExitsKept {
					t.Errorf("the status is %+v", st)
				}
			})
		})
	}
}

func TestShutdownCancelsARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		task := composeTask()
		r := startServing(t, task, nil)
		r.exits(it, 1)
		r.wantContainer(container.StateRestarting, 1)
		task.Desired = swarm.TaskStateShutdown
		r.put(object.KeyTask+"t", task)
		r.pass(time.Minute)
		r.is(swarm.TaskStateShutdown, "stop "+it)

		task.Retired = true
		r.put(object.KeyTask+"t", task)
		r.is(swarm.TaskStateShutdown, "remove "+it)
	})
}

func TestAttemptsRunOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		task := composeTask()
		task.Spec.RestartPolicy.Condition = swarm.RestartPolicyConditionOnFailure
		task.Spec.RestartPolicy.MaxAttempts = new(uint64(2))
		r := startServing(t, task, nil)
		for range 2 {
			r.exits(it, 1)
			r.pass(time.Hour)
			r.hasRestarted()
		}

		r.exits(it, 1)
		r.pass(time.Hour)
		if st := r.is(swarm.TaskStateFailed); st.Attempts.Count != 2 || st.ExitCount != 3 {
			t.Errorf("the status is %+v", st)
		}
	})
}

func TestAttemptsOutlastADaemonWithoutALeader(t *testing.T) {
	for name, change := range map[string]func(*object.Task){
		"compose":       func(*object.Task) {},
		"Swarm":         func(task *object.Task) { task.Spec.ContainerSpec.Labels = nil },
		"with a window": func(task *object.Task) { task.Spec.RestartPolicy.Window = new(time.Hour) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				task := composeTask()
				task.Spec.RestartPolicy.MaxAttempts = new(uint64(2))
				change(task)
				r := startServing(t, task, nil)
				lastStored := r.is(swarm.TaskStateRunning)

				r.led.Store(false)
				for range 3 {
					r.end()
					r.put(object.KeyStatus+"t", lastStored) // no report has arrived
					r.begin()
					r.pass(time.Minute)
					r.exits(it, 1)
					r.pass(time.Minute)
				}

				r.with(func() { r.deeds = nil })
				if st := r.is(swarm.TaskStateFailed); st.Run != 2 || st.ExitCount != 3 {
					t.Errorf("the status is %+v", st)
				}
			})
		})
	}
}

func TestRemovedContainerIsAnExit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startServing(t, composeTask(), nil)
		r.with(func() {
			r.report(r.containers[it])
			delete(r.containers, it)
		})
		if st := r.is(swarm.TaskStateFailed); len(st.Exits) != 1 || st.Exits[0].Cause != replica.Removed {
			t.Errorf("the status is %+v", st)
		}
	})
}

func TestRebootLeavesTheStartToTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		task := composeTask()
		r := startServing(t, task, nil)
		r.end()
		r.with(func() { r.rebooted = true })
		r.exits(it, 255)
		r.begin()
		r.pass(time.Hour)
		if st := r.is(swarm.TaskStateShutdown); st.ExitCount != 0 {
			t.Errorf("a reboot counts as a crash: %+v", st)
		}

		task.Run, task.Desired = 1, swarm.TaskStateReady
		r.put(object.KeyTask+"t", task)
		r.is(swarm.TaskStateReady)
		task.Desired = swarm.TaskStateRunning
		r.put(object.KeyTask+"t", task)
		r.hasRestarted()
		r.wantContainer(container.StateRunning, 0)
	})
}

func TestFailedStartIsRepeatedWithoutALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startServing(t, composeTask(), nil)
		r.led.Store(false)
		r.with(func() { r.broken = errors.New("the file server does not answer") })
		r.exits(it, 1)
		r.pass(time.Minute)

		r.with(func() { r.broken = nil })
		r.pass(time.Minute)
		r.wantContainer(container.StateRunning, 1)
	})
}

func TestUserStopLastsUntilTheLeaderPermitsARun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		task := composeTask()
		r := startServing(t, task, nil)
		r.userStops()
		r.pass(time.Hour)
		if st := r.is(swarm.TaskStateShutdown); st.Cause != replica.StoppedByUser || st.ExitCount != 0 {
			t.Errorf("the status is %+v", st)
		}

		result := r.userStarts()
		if st := r.is(swarm.TaskStateShutdown); st.StartRequested != 1 || len(result) > 0 {
			t.Errorf("the status is %+v", st)
		}
		task.Run = 1
		r.put(object.KeyTask+"t", task)
		if err := <-result; err != nil {
			t.Error(err)
		}
		r.hasRestarted()
	})
}

func TestUserStopsAndStartsWithoutALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startServing(t, composeTask(), nil)
		r.led.Store(false)
		r.userStops()
		r.pass(time.Hour)
		r.is(swarm.TaskStateRunning)
		r.wantContainer(container.StateExited, 0)

		if err := <-r.userStarts(); err != nil {
			t.Error(err)
		}
		r.hasRestarted()
	})
}

func TestUserRestartIsNoCrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		task := composeTask()
		task.Spec.RestartPolicy.Condition = swarm.RestartPolicyConditionNone
		r := startServing(t, task, nil)
		r.with(func() { r.stopped, r.inCommand = true, true })
		r.exits(it, 143)
		r.pass(time.Second)
		if err := <-r.userStarts(); err != nil {
			t.Error(err)
		}
		if st := r.hasRestarted(); st.ExitCount != 0 {
			t.Errorf("the status is %+v", st)
		}
	})
}

func TestReplacedContainerIsNotStarted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		task := composeTask()
		r := startServing(t, task, nil)
		task.Desired = swarm.TaskStateShutdown
		r.put(object.KeyTask+"t", task)

		successor := composeTask()
		successor.ID, successor.Node, successor.Created = "u", "host2", time.Now()
		r.put(object.KeyTask+"u", successor)
		r.pass(time.Minute)
		if err := <-r.userStarts(); !errdefs.IsConflict(err) || !strings.Contains(err.Error(), "taken its place") {
			t.Errorf("the start returns %v", err)
		}
		r.wantContainer(container.StateExited, 0)
	})
}

func TestStartWaitsForTheContainerThatTakesItsPlace(t *testing.T) {
	for name, c := range map[string]struct {
		outcome object.Status
		wantErr string
	}{
		"it starts":       {object.Status{State: swarm.TaskStateStarting, PID: 7}, ""},
		"it is rejected":  {object.Status{State: swarm.TaskStateRejected, Err: "no such image"}, "no such image"},
		"it never starts": {object.Status{State: swarm.TaskStatePreparing}, "has not started within"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				task := composeTask()
				r := startServing(t, task, nil)
				r.userStops()
				r.pass(time.Second)
				task.Desired = swarm.TaskStateShutdown
				r.put(object.KeyTask+"t", task)
				result := r.userStarts()

				successor := composeTask()
				successor.ID, successor.Node, successor.Created = "u", "host2", time.Now()
				r.put(object.KeyTask+"u", successor)
				r.pass(time.Second)
				if len(result) > 0 {
					t.Fatalf("the start returns %v before the replica has started", <-result)
				}

				c.outcome.Node = "host2"
				r.put(object.KeyStatus+"u", objecttest.WithEnd(c.outcome))
				if err := <-result; (err == nil) != (c.wantErr == "") || err != nil && !strings.Contains(err.Error(), c.wantErr) {
					t.Errorf("the start returns %v, want %q", err, c.wantErr)
				}
			})
		})
	}
}

// The leader that returns must find the crash: it may be judging an update.
func TestSwarmTaskHasRunsWithoutALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		task := composeTask()
		task.Spec.ContainerSpec.Labels = nil
		task.Spec.RestartPolicy.MaxAttempts = new(uint64(1))
		r := startServing(t, task, nil)
		r.led.Store(false)
		r.exits(it, 3)
		r.pass(time.Minute)
		if st := r.is(swarm.TaskStateRunning, "start "+it, "serve "+it); st.Run != 1 || len(st.Exits) != 1 || st.Exits[0].Cause != replica.Crashed {
			t.Errorf("the status is %+v", st)
		}

		r.exits(it, 3)
		r.pass(time.Minute)
		if st := r.is(swarm.TaskStateFailed); st.Cause != replica.Crashed || st.ExitCount != 2 {
			t.Errorf("after the last attempt, the status is %+v", st)
		}
	})
}
