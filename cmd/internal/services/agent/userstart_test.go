package agent

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/replica"
)

// userRestarts plays the engine's restart of a container, which must succeed.
func (r *rig) userRestarts(id string) {
	r.t.Helper()
	r.with(func() { r.stopped, r.inCommand = true, true })
	r.exits(id, 143)
	r.pass(time.Second)
	if err := <-r.userStartsContainer(id); err != nil {
		r.t.Error(err)
	}
	r.with(func() { r.inCommand = false })
}

func (r *rig) wantRefusal(result <-chan error, advice string) {
	r.t.Helper()
	if err := <-result; !errdefs.IsConflict(err) || !strings.Contains(err.Error(), advice) {
		r.t.Errorf("the start returns %v, want a conflict with %q", err, advice)
	}
}

func TestUserRestartsSwarmsTaskInTheSameContainer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, _ := startSwarmTask(t)
		r.userRestarts(it)
		if st := r.is(swarm.TaskStateRunning, "start "+it, "serve "+it); st.ExitCount != 0 || st.Container != it {
			t.Errorf("the status is %+v", st)
		}

		// The container of a renewal has another task ID in its label.
		second := containerOfRun(2)
		r.exits(it, 3)
		r.pass(replica.DefaultDelay)
		r.is(swarm.TaskStateRunning, "create "+second, "start "+second, "serve "+second)
		r.userRestarts(second)
		if st := r.is(swarm.TaskStateRunning, "start "+second, "serve "+second); st.ExitCount != 1 || st.Container != second {
			t.Errorf("the status is %+v", st)
		}
	})
}

func TestUserRestartsARunningJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.put(object.KeyService+"s", object.Service{ID: "s", Version: 1})
		r.put(object.KeyTask+"t", jobTask())
		r.is(swarm.TaskStateRunning, "create "+it, "start "+it, "serve "+it)

		r.userRestarts(it)
		r.is(swarm.TaskStateRunning, "start "+it, "serve "+it)
		r.exits(it, 0)
		r.is(swarm.TaskStateComplete)
	})
}

func TestEarlierContainerIsNotStarted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, _ := startSwarmTask(t)
		r.exits(it, 3)
		r.is(swarm.TaskStateStarting, "create "+containerOfRun(1))
		r.wantRefusal(r.userStarts(), "a new one has taken its place")
		r.is(swarm.TaskStateStarting)
	})
}

func TestContainerOfAnEndedTaskIsNotStarted(t *testing.T) {
	for advice, labels := range map[string]map[string]string{
		"minictl service update --force web": nil,
		"minictl service trigger web":        {api.LabelSchedule: "@daily"},
	} {
		synctest.Test(t, func(t *testing.T) {
			r, task := newRig(t), jobTask()
			task.Labels = labels
			r.put(object.KeyService+"s", object.Service{ID: "s", Version: 1})
			r.put(object.KeyTask+"t", task)
			r.exits(it, 0)
			r.is(swarm.TaskStateComplete, "create "+it, "start "+it, "serve "+it)

			r.wantRefusal(r.userStarts(), advice)
			r.is(swarm.TaskStateComplete)
		})
	}
}

// The runner has seen the exit first, and has yet to notice the new leader when the user's start arrives.
func TestStartThatComesTooLateFails(t *testing.T) {
	for advice, serviceVersion := range map[string]uint64{"a new one has taken its place": 1, "its task has ended": 2} {
		synctest.Test(t, func(t *testing.T) {
			r, _ := startSwarmTask(t)
			r.put(object.KeyService+"s", object.Service{ID: "s", Version: serviceVersion})
			r.led.Store(false)
			r.exits(it, 3)
			synctest.Wait()

			r.led.Store(true)
			r.wantRefusal(r.userStarts(), advice)
		})
	}
}

func TestUsersStartEndsTheRestartDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, _ := startSwarmTask(t)
		second := containerOfRun(1)
		r.exits(it, 3)
		r.is(swarm.TaskStateStarting, "create "+second)

		result := r.userStartsContainer(second)
		r.is(swarm.TaskStateRunning, "start "+second, "serve "+second)
		if err := <-result; err != nil {
			t.Error(err)
		}
	})
}

func TestUsersStartEndsTheWaitForALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, _ := startSwarmTask(t)
		r.led.Store(false)
		r.exits(it, 3)
		synctest.Wait()

		result := r.userStarts()
		r.is(swarm.TaskStateRunning, "start "+it, "serve "+it)
		if err := <-result; err != nil {
			t.Error(err)
		}
	})
}

func TestEndThatTheStoreLacksRefusesAStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, task := startSwarmTask(t)
		r.agent.reporter.adopt(task.ID, object.Status{State: swarm.TaskStateComplete})
		r.wantRefusal(r.userStarts(), "its task has ended")
	})
}

func TestStartOfAStoppedSwarmServiceAdvisesComposeStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, _ := startSwarmTask(t)
		one := swarm.ServiceSpec{Mode: swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: new(uint64(1))}}}
		r.put(object.KeyService+"s", object.Service{ID: "s", Version: 1, Stopped: true, Spec: one})
		r.wantRefusal(r.userStarts(), "minictl compose -p")
	})
}

func TestRestartedJobGetsItsWholeTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, task := newRig(t), jobTask()
		task.Labels = map[string]string{api.LabelTimeout: "10m"}
		r.put(object.KeyService+"s", object.Service{ID: "s", Version: 1})
		r.put(object.KeyTask+"t", task)
		r.is(swarm.TaskStateRunning, "create "+it, "start "+it, "serve "+it)

		r.pass(9 * time.Minute)
		r.userRestarts(it)
		r.pass(9 * time.Minute)
		r.is(swarm.TaskStateRunning, "start "+it, "serve "+it)
	})
}

func TestRemovalDuringAStartIsNoFailedStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.with(func() { r.isRemovedAtStart = true })
		r.put(object.KeyTask+"t", jobTask())
		if st := r.is(swarm.TaskStateFailed, "create "+it, "start "+it); st.Cause != replica.Removed {
			t.Errorf("the status is %+v", st)
		}
	})
}
