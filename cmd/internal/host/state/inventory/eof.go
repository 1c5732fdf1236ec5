package inventory

import (
	"sync"

	"github.com/minictl/minictl/runtime/ctrd"
)

// HoldEOF delays the end of a process's output until exited is closed: clients ask for the exit code as soon as a stream ends.
func HoldEOF(s ctrd.Stream, exited <-chan struct{}) ctrd.Stream {
	closed := make(chan struct{})
	return &heldStream{Stream: s, exited: exited, closed: closed, release: sync.OnceFunc(func() { close(closed) })}
}

// UntilExit makes a stream of task last until the container's status has the task's exit code.
func (c *Container) UntilExit(task *ctrd.Task, s ctrd.Stream) ctrd.Stream {
	if recorded, isPending := c.PendingExit(task); isPending {
		return HoldEOF(s, recorded)
	}
	return s
}

// PendingExit returns a channel that is closed when the container's status has the task's exit code, unless it has that already.
func (c *Container) PendingExit(task *ctrd.Task) (recorded <-chan struct{}, isPending bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if task != c.task && task != c.starting {
		return nil, false
	}
	if c.exited == nil {
		c.exited = make(chan struct{})
	}
	return c.exited, true
}

// endStreams lets the streams from UntilExit end. c.mu must be held.
func (c *Container) endStreams() {
	if c.exited != nil {
		close(c.exited)
		c.exited = nil
	}
}

type heldStream struct {
	ctrd.Stream
	exited, closed <-chan struct{}
	release        func()
}

// Read reads the process's output.
func (s *heldStream) Read(p []byte) (int, error) {
	n, err := s.Stream.Read(p)
	if err != nil {
		select {
		case <-s.exited:
		case <-s.closed:
		}
	}
	return n, err
}

// Close detaches; the process goes on.
func (s *heldStream) Close() error {
	s.release()
	return s.Stream.Close()
}
