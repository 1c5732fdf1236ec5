package inventory

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/minictl/minictl/cmd/internal/pkg/undo"
	"github.com/minictl/minictl/runtime/ctrd"
)

// TaskOrNext returns the task that a client can attach to or, if there is none, a stream that the next start connects.
// A run whose exit is recorded does not count, even during its cleanup: such a client is about to start the container again.
func (c *Container) TaskOrNext(o ctrd.AttachOptions) (*ctrd.Task, ctrd.Stream) {
	c.mu.Lock()
	defer c.mu.Unlock()

	switch {
	case c.starting != nil:
		return c.starting, nil
	case c.task != nil && c.status.Running():
		return c.task, nil
	}

	s := newEarlyStream(o)
	c.early = append(c.early, s)
	if c.removed { // since the caller has found it
		c.failEarly(nil)
	}
	return nil, s
}

// ConnectEarly connects the clients that attached before the start to a task that has not begun, so they miss no output.
// Later clients attach to the task directly, unless u is run.
func (c *Container) ConnectEarly(ctx context.Context, task *ctrd.Task, u *undo.Steps) error {
	c.mu.Lock()
	early := c.early
	c.early, c.starting, c.began = nil, task, time.Now()
	c.mu.Unlock()

	u.Add(func(context.Context) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.starting = nil
	})
	return connectAll(early, func(o ctrd.AttachOptions) (ctrd.Stream, error) {
		s, err := task.Attach(ctx, o)
		if err != nil {
			return nil, err
		}
		return c.UntilExit(task, s), nil
	})
}

// EarlyClients returns how many clients have attached for the next start.
func (c *Container) EarlyClients() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.early)
}

// Began returns the time from which the log holds the last run's output.
func (c *Container) Began() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.began.IsZero() {
		return c.status.StartedAt
	}
	return c.began
}

// failEarly ends the streams that wait for a start. c.mu must be held.
func (c *Container) failEarly(err error) {
	for _, s := range c.early {
		s.fail(err)
	}
	c.early = nil
}

// earlyStream is the stream of a client that attached before the start. It waits for the process, and misses no output.
type earlyStream struct {
	opts  ctrd.AttachOptions
	ready chan struct{} // closed once stream or err is set
	once  sync.Once

	stream ctrd.Stream
	err    error
	closed chan struct{}
	shut   sync.Once
}

func newEarlyStream(o ctrd.AttachOptions) *earlyStream {
	return &earlyStream{opts: o, ready: make(chan struct{}), closed: make(chan struct{})}
}

func (l *earlyStream) connect(s ctrd.Stream) {
	l.once.Do(func() {
		l.stream = s
		close(l.ready)
	})
	if l.gone() { // the client left just now, and nothing else would close the stream
		_ = s.Close()
	}
}

// gone reports whether the client has closed the stream.
func (l *earlyStream) gone() bool {
	select {
	case <-l.closed:
		return true
	default:
		return false
	}
}

// fail ends the wait. The client reads EOF.
func (l *earlyStream) fail(err error) {
	l.once.Do(func() {
		l.err = errors.Join(io.EOF, err)
		close(l.ready)
	})
}

func (l *earlyStream) wait() (ctrd.Stream, error) {
	select {
	case <-l.ready:
		return l.stream, l.err
	case <-l.closed:
		return nil, io.ErrClosedPipe
	}
}

// Read reads the container's output, framed as in the Engine API.
func (l *earlyStream) Read(p []byte) (int, error) {
	s, err := l.wait()
	if err != nil {
		return 0, io.EOF
	}
	return s.Read(p)
}

// Write writes to the container's input.
func (l *earlyStream) Write(p []byte) (int, error) {
	s, err := l.wait()
	if err != nil {
		return 0, err
	}
	return s.Write(p)
}

// CloseWrite ends the input.
func (l *earlyStream) CloseWrite() error {
	s, err := l.wait()
	if err != nil {
		return err
	}
	return s.CloseWrite()
}

// Close detaches.
func (l *earlyStream) Close() error {
	l.shut.Do(func() { close(l.closed) })
	select {
	case <-l.ready:
		if l.stream != nil {
			return l.stream.Close()
		}
	default:
	}
	return nil
}

// connectAll attaches the waiting clients; after an error it fails the rest.
// It skips clients that have disconnected, because an unread stream would block the container.
func connectAll(early []*earlyStream, attach func(ctrd.AttachOptions) (ctrd.Stream, error)) (err error) {
	for _, l := range early {
		if l.gone() {
			continue
		}
		var s ctrd.Stream
		if err == nil {
			s, err = attach(l.opts)
		}
		if err != nil {
			l.fail(err)
			continue
		}
		l.connect(s)
	}
	return err
}
