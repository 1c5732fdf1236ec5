package agent

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"
)

func (h *host) OOMKills(string) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.oomKills
}

const stackLimit = 64 << 20

func (h *host) StackLimitReached(string) int64 { return stackLimit }

func TestOOMKills(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.task(swarm.TaskStateRunning)
		r.is(swarm.TaskStateRunning, "create "+it, "start "+it, "serve "+it)

		for want := 1; want <= 2; want++ {
			r.mu.Lock()
			r.oomKills++
			r.mu.Unlock()
			r.pass(time.Minute)
			if got := r.is(swarm.TaskStateRunning).OOM; len(got.Times) != want || got.StackLimit != stackLimit {
				t.Errorf("after %d kills of child processes: %+v", want, got)
			}
		}

		r.mu.Lock()
		r.containers[it].State.OOMKilled = true
		r.mu.Unlock()
		r.exits(it, exitKilled)
		if got := r.is(swarm.TaskStateFailed).OOM; len(got.Times) != 3 || got.StackLimit != stackLimit {
			t.Errorf("after the kill of the main process: %+v", got)
		}
	})
}
