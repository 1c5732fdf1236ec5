package agent

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/swarm"
)

// The final status includes the start time, which an update needs to detect early failures.
func TestStarted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.task(swarm.TaskStateRunning)
		began := r.is(swarm.TaskStateRunning, "create "+it, "start "+it, "serve "+it)
		if began.Started.IsZero() || !began.Started.Equal(began.Time) {
			t.Errorf("it runs since %s, by a status of %s", began.Started, began.Time)
		}

		<-time.After(3 * time.Second) // of the bubble
		r.exits(it, 1)
		ended := r.is(swarm.TaskStateFailed)
		if ended.Time.Sub(ended.Started) != 3*time.Second {
			t.Errorf("it ran from %s to %s", ended.Started, ended.Time)
		}
	})
}
