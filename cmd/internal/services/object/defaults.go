package object

import "time"

// Docker's defaults.
const (
	DefaultGrace   = 10 * time.Second // for a task to end
	DefaultMonitor = 5 * time.Second  // for an update to watch a new task
)

// Grace returns the task's stop grace period.
func (t *Task) Grace() time.Duration {
	if c := t.Spec.ContainerSpec; c != nil && c.StopGracePeriod != nil {
		return *c.StopGracePeriod
	}
	return DefaultGrace
}
