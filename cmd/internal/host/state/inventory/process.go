package inventory

import (
	"slices"
	"time"

	mobycontainer "github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/runtime/ctrd"
)

// Task returns the task of the current run, or nil.
func (c *Container) Task() *ctrd.Task {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.task
}

// TaskToSignal is Task, with an error if the container runs and this daemon has yet to take it over.
func (c *Container) TaskToSignal() (*ctrd.Task, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.status.Running() && c.gone == nil {
		return nil, apierror.Unavailable(
			"cannot signal container %s: its shim has not answered since the daemon started: try again later", c.spec.Name)
	}
	return c.task, nil
}

// SetTask begins a run. The caller closes the returned channel once the run has ended and is cleaned up.
func (c *Container) SetTask(task *ctrd.Task) (gone chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.task, c.gone, c.starting = task, make(chan struct{}), nil
	return c.gone
}

// Gone returns the current run's channel from SetTask, or nil.
func (c *Container) Gone() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.gone
}

// Exited ends the current run, if any, and answers the clients that wait for an exit. The status must have the exit code.
func (c *Container) Exited() {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.task, c.gone = nil, nil
	c.answerWaits(false)
	c.endStreams()
}

// StartFailed releases the clients that waited for a run that did not begin.
func (c *Container) StartFailed(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.answerWaits(false)
	c.failEarly(err)
	c.endStreams()
}

// MarkStopping notes that docker stop is ending the current run.
func (c *Container) MarkStopping() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stopping = c.task != nil
}

// TakeStopping reports whether MarkStopping was called for the run that has ended, and clears the mark.
func (c *Container) TakeStopping() (stopped bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	stopped, c.stopping = c.stopping, false
	return stopped
}

// EndBy notes that a stop or a kill wants the current run to be over by a deadline, until the returned function is called.
func (c *Container) EndBy(deadline time.Time) (cancel func()) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.endBy = append(c.endBy, deadline)
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		i := slices.Index(c.endBy, deadline)
		c.endBy = slices.Delete(c.endBy, i, i+1)
	}
}

// Deadline returns the earliest time from EndBy, or the zero time.
func (c *Container) Deadline() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()

	if len(c.endBy) == 0 {
		return time.Time{}
	}
	return slices.MinFunc(c.endBy, time.Time.Compare)
}

// LiveTask returns the task of a running container, or docker's error for one that is not running.
func (c *Container) LiveTask(ref string) (*ctrd.Task, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.status.State == mobycontainer.StateRestarting:
		return nil, apierror.Conflict("Container %s is restarting, wait until the container is running", ref)
	case c.task == nil || !c.status.Running():
		return nil, apierror.Conflict("container %s is not running", ref)
	}
	return c.task, nil
}

// BeginRestart keeps --rm from removing the container between its two runs, until the returned function is called.
func (c *Container) BeginRestart() (end func()) {
	count := func(n int) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.restarts += n
	}
	count(1)
	return func() { count(-1) }
}

// Restarting reports whether a docker restart will start the container again.
func (c *Container) Restarting() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.restarts > 0
}

// BeginRemoval notes that the container is being stopped in order to be removed, until the returned function is called.
func (c *Container) BeginRemoval() (end func()) {
	c.removals.Add(1)
	return func() { c.removals.Add(-1) }
}

// Removing reports whether a docker rm is at work on the container.
func (c *Container) Removing() bool { return c.removals.Load() > 0 }
