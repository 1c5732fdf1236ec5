package agent

import (
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/runtime/container"
)

// After a crash or a restore, a database replays its log before it passes a health check. If it is stopped meanwhile, it begins anew.
// Swarm's rules demand that stop, so a Swarm service's replica with data gets twice as long to become healthy at each attempt.

// maxExtraStartTime ends the doubling.
const maxExtraStartTime = 6 * time.Hour

// judgeSlowStart returns why an unhealthy container has to stop, or "" while it may still be recovering its data.
func (r *runner) judgeSlowStart(t *object.Task, check *container.Check) (why string) {
	hasServed := r.served || (r.reported.State == swarm.TaskStateRunning && r.startedAt.IsZero()) // perhaps under an earlier daemon
	if check == nil || hasServed || len(volumebinding.Writable(t)) == 0 {
		return api.TaskUnhealthy
	}

	if r.healthDeadline.IsZero() {
		extra := extraStartTime(check, t.CountFailures()+t.Life().ErrorsInARow())
		r.healthDeadline = time.Now().Add(extra)
		time.AfterFunc(extra, r.wake)
	}
	if time.Now().Before(r.healthDeadline) {
		return ""
	}
	return api.TaskUnhealthy + " (it was never healthy: a slow start needs a longer start_period)"
}

// extraStartTime returns how much longer than its health check allows a replica may take, after some failed attempts.
func extraStartTime(check *container.Check, attempts int) (extra time.Duration) {
	allowed := check.StartPeriod + time.Duration(check.Retries)*check.Interval
	for range attempts {
		extra = min(2*extra+allowed, maxExtraStartTime)
	}
	return extra
}
