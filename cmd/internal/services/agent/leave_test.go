package agent

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"
)

// leave stops the container as cluster leave does.
func (r *rig) leave() {
	r.leaving.Store(true)
	r.mu.Lock()
	r.stopped = true
	r.mu.Unlock()
	r.exits(it, 137)
}

func TestLeavingIsNoFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.task(swarm.TaskStateRunning)
		r.is(swarm.TaskStateRunning, "create "+it, "start "+it, "serve "+it)

		r.leave()
		r.is(swarm.TaskStateShutdown)
	})
}

// Neither a new task nor, without a leader, a stopped one starts on a host that is leaving. Both do if it stays.
func TestLeavingHostStartsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.leaving.Store(true)
		r.task(swarm.TaskStateRunning)
		r.pass(time.Minute)
		r.mu.Lock()
		if len(r.deeds) > 0 {
			t.Errorf("did %q", r.deeds)
		}
		r.mu.Unlock()

		r.leaving.Store(false)
		r.pass(leaderPause)
		r.is(swarm.TaskStateRunning, "create "+it, "start "+it, "serve "+it)

		r.led.Store(false)
		r.leave()
		r.pass(time.Minute)
		r.is(swarm.TaskStateRunning)

		r.leaving.Store(false)
		r.pass(time.Minute)
		r.is(swarm.TaskStateRunning, "start "+it, "serve "+it)
	})
}
