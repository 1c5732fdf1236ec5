package buildkit

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/containerd/errdefs"
)

// process is a server that runs.
type process interface {
	dial(ctx context.Context, socket string) (net.Conn, error)
	// stop ends the process if it still runs, and returns once nothing is left of it. It may be repeated.
	stop()
}

// onDemand runs one process while there are connections to it, and for a while after.
type onDemand struct {
	idle  time.Duration // how long the process keeps running without a connection
	start func(context.Context) (process, error)

	// sem is the lock for the fields below. It is a channel, so that a client can stop waiting during a slow start.
	sem     chan struct{}
	running process // or nil
	open    int     // connections
	dials   int     // total connections so far; a change invalidates a pending idle timer
	timer   *time.Timer
	closed  bool
}

func newOnDemand(idle time.Duration, start func(context.Context) (process, error)) *onDemand {
	return &onDemand{idle: idle, start: start, sem: make(chan struct{}, 1)}
}

func (d *onDemand) lock()   { d.sem <- struct{}{} }
func (d *onDemand) unlock() { <-d.sem }

// dial connects to a socket of the process, and starts one if none answers.
func (d *onDemand) dial(ctx context.Context, socket string) (net.Conn, error) {
	select {
	case d.sem <- struct{}{}:
		defer d.unlock()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	if d.closed {
		return nil, errdefs.ErrUnavailable.WithMessage("the daemon is stopping")
	}

	conn, err := d.connect(ctx, socket)
	if err != nil {
		return nil, err
	}

	d.open++
	d.dials++
	return &countedConn{Conn: conn, release: sync.OnceFunc(d.release)}, nil
}

// connect dials the process, and starts a new process if none answers. The caller must hold the lock.
func (d *onDemand) connect(ctx context.Context, socket string) (net.Conn, error) {
	// A client that has given up must not look like a process that has died.
	dialCtx := context.WithoutCancel(ctx)
	if d.running != nil {
		if conn, err := d.running.dial(dialCtx, socket); err == nil {
			return conn, nil
		}
		d.stop()
	}

	started, err := d.start(ctx)
	if err != nil {
		return nil, err
	}

	d.running = started
	conn, err := started.dial(dialCtx, socket)
	if err != nil {
		d.stop()
	}
	return conn, err
}

// release counts a closed connection, and starts the idle timer after the last one.
func (d *onDemand) release() {
	d.lock()
	defer d.unlock()

	d.open--
	if d.open > 0 || d.closed {
		return
	}
	if d.timer != nil {
		d.timer.Stop()
	}

	last := d.dials
	d.timer = time.AfterFunc(d.idle, func() {
		d.lock()
		defer d.unlock()
		if d.dials == last {
			d.stop()
		}
	})
}

// stop ends the process, if one runs. The caller must hold the lock.
func (d *onDemand) stop() {
	if d.running != nil {
		d.running.stop()
		d.running = nil
	}
}

// isInUse reports whether a connection is open.
func (d *onDemand) isInUse() bool {
	d.lock()
	defer d.unlock()
	return d.open > 0
}

// unlessRunning calls do if no process runs, and keeps one from starting meanwhile.
func (d *onDemand) unlessRunning(do func() error) error {
	d.lock()
	defer d.unlock()

	if d.running != nil {
		return nil
	}
	return do()
}

// close ends the process for good.
func (d *onDemand) close() {
	d.lock()
	defer d.unlock()

	d.closed = true
	d.stop()
}

// countedConn is a connection that counts in onDemand.open until it is closed.
type countedConn struct {
	net.Conn
	release func()
}

// Close implements net.Conn.
func (c *countedConn) Close() error {
	defer c.release()
	return c.Conn.Close()
}
