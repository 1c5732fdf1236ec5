package agent

import (
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// healthCheckOf returns the health check of a task's container. A job does not get its image's check, which is meant for
// the image's usual server and would stop every long run.
func healthCheckOf(t *object.Task) *container.HealthConfig {
	check := t.Spec.ContainerSpec.Healthcheck
	usesImageCheck := check == nil || len(check.Test) == 0
	if t.Iteration != nil && usesImageCheck {
		return &container.HealthConfig{Test: []string{"NONE"}}
	}
	return check
}

// jobDeadline is the time at which a runner stops a job's container. The host enforces it, so it holds without a leader.
type jobDeadline struct {
	at    time.Time
	timer *time.Timer // wakes the runner at that time; nil until the container runs
}

// stop clears the deadline, so that the next run gets its own.
func (d *jobDeadline) stop() {
	if d.timer != nil {
		d.timer.Stop()
	}
	*d = jobDeadline{}
}

// checkTimeout returns why a job's running container has to stop, or "" while it is within its time limit.
func (r *runner) checkTimeout(t *object.Task, o observed) (why string) {
	limit, _ := api.JobTimeout(t.Labels) // the API refuses an invalid one
	if t.Iteration == nil || limit == 0 {
		return ""
	}

	if r.deadline.timer == nil {
		// The container may have been started by an earlier daemon. From here on, a step of the clock has no effect.
		left := limit - max(time.Since(o.started), 0)
		r.deadline = jobDeadline{at: time.Now().Add(left), timer: time.AfterFunc(left, r.wake)}
	}
	if time.Now().Before(r.deadline.at) {
		return ""
	}
	return "timed out after " + t.Labels[api.LabelTimeout]
}
