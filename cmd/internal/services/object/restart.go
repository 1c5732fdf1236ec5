package object

import (
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// Docker's back-off for containers that keep exiting.
const (
	minBackoff = 100 * time.Millisecond
	maxBackoff = time.Minute
	// StableRun is how long a container must run for the back-off to start over.
	StableRun = 10 * time.Second
)

// Backoff returns the least delay before a restart that follows a number of short runs in a row.
func Backoff(shortRuns int) time.Duration {
	if shortRuns <= 0 {
		return 0
	}
	const enoughDoublings = 10
	return min(minBackoff<<min(shortRuns-1, enoughDoublings), maxBackoff)
}

// FromCompose reports whether minictl deploy has made the task's service from a compose file. Such a replica restarts after
// a growing delay, and is Lasting unless it is a job's.
func (t *Task) FromCompose() bool {
	return t.Spec.ContainerSpec != nil && IsFromCompose(t.Spec.ContainerSpec.Labels)
}

// FromCompose is Task.FromCompose for the service's next tasks.
func (s *Service) FromCompose() bool { return (&Task{Spec: s.Spec.TaskTemplate}).FromCompose() }

// IsFromCompose is Task.FromCompose for the labels of a task's container.
func IsFromCompose(labels map[string]string) bool {
	// Every release has set this label. Compose's own labels would not do, because users copy them into stack files.
	return labels[api.LabelOwnNames] == "true"
}

// RanShort reports whether the task's container has ended by itself within StableRun of being ready, or before.
func (t *Task) RanShort() bool {
	status := t.Status
	exited := status.State == swarm.TaskStateFailed || status.State == swarm.TaskStateComplete
	return exited && (status.Started.IsZero() || status.Time.Sub(status.Started).Abs() < StableRun)
}

// SameReplica reports whether two tasks belong to one replica, and in a job to one run.
func (t *Task) SameReplica(other *Task) bool {
	if t.Service != other.Service || t.Slot != other.Slot {
		return false
	}
	sameRun := t.Iteration == nil || other.Iteration == nil || *t.Iteration == *other.Iteration
	return sameRun && t.Place() == other.Place()
}
