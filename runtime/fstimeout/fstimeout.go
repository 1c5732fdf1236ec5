// Package fstimeout puts a timeout on file system calls, so that a hung file system blocks only its own users.
//
// A system call on such a file system cannot be cancelled. So it runs in a goroutine of its own, which the caller stops waiting for.
// Until it has returned, further calls on that path fail at once, or their threads would pile up.
//
// A thread that waits for a FUSE server cannot even be killed, and keeps its process from ending. So a file system that
// has a server (NFS, FUSE and the like) is first probed: a child process calls stat and statfs on the path; see
// probe.go.
package fstimeout

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"golang.org/x/sync/singleflight"
)

// Limit is how long a file system may take to answer.
const Limit = 10 * time.Second

// Error says that the file system of a path does not answer.
type Error struct{ Path string }

func (e *Error) Error() string {
	return fmt.Sprintf("the file system of %s does not answer: bring its server or disk back", e.Path)
}

// Unwrap gives the error its class.
func (e *Error) Unwrap() error { return errdefs.ErrUnavailable }

// Is reports whether err is or wraps an *Error.
func Is(err error) bool {
	_, is := errors.AsType[*Error](err)
	return is
}

// Guard runs calls that may hang, and tracks the overdue calls. The zero value is ready for use.
type Guard struct {
	mounts mountTable
	probes singleflight.Group // by device

	mu      sync.Mutex
	overdue map[*call]bool // calls that have passed their time limit and are still blocked
}

// call is one call on a path. device is set for a probe of a server; if a probe hangs, the whole device counts as hung.
type call struct{ path, device string }

// Check returns an *Error unless the file system of a path answers. The path need not exist.
func (g *Guard) Check(path string) error {
	if err := g.refusal(path, ""); err != nil {
		return err
	}

	device, err := g.server(path)
	if err != nil || device == "" {
		return err
	}
	if err := g.refusal(path, device); err != nil {
		return err
	}

	// Concurrent checks of a device share one probe. Its error may name another caller's path, so it is replaced.
	_, err, _ = g.probes.Do(device, func() (any, error) {
		return nil, g.run(&call{path, device}, Limit, func(func()) error { probe(path); return nil })
	})
	if err != nil {
		return &Error{path}
	}
	return nil
}

// Do is Check, followed by Run with Limit.
func (g *Guard) Do(path string, fn func() error) error {
	if err := g.Check(path); err != nil {
		return err
	}
	return g.Run(path, Limit, func(func()) error { return fn() })
}

// Run calls fn, which works on path, and returns an *Error if fn takes longer than limit. Long work calls alive after
// each step to restart the timer. After an *Error fn may still be running, so the caller must not read fn's results.
func (g *Guard) Run(path string, limit time.Duration, fn func(alive func()) error) error {
	return g.run(&call{path: path}, limit, fn)
}

func (g *Guard) run(c *call, limit time.Duration, fn func(alive func()) error) error {
	timer, done := time.NewTimer(limit), make(chan error, 1)
	defer timer.Stop()

	alive := func() {
		timer.Reset(limit)
		g.mu.Lock()
		defer g.mu.Unlock()
		delete(g.overdue, c) // fn is making progress again, and must not count as hung for what may be hours
	}
	go func() {
		err := fn(alive)
		g.mu.Lock()
		defer g.mu.Unlock()
		delete(g.overdue, c)
		done <- err
	}()

	select {
	case err := <-done:
		return err
	case <-timer.C:
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	if len(done) > 0 { // fn returned just as the timer fired
		return <-done
	}
	if g.overdue == nil {
		g.overdue = map[*call]bool{}
	}
	g.overdue[c] = true
	return &Error{c.path}
}

// refusal returns an *Error if a call is overdue on a device or, without one, on a path.
func (g *Guard) refusal(path, device string) error {
	g.mu.Lock()
	defer g.mu.Unlock()

	for c := range g.overdue {
		if c.device == device && (device != "" || c.path == path) {
			return &Error{path}
		}
	}
	return nil
}

// Hung returns the paths with overdue calls, sorted. A server's file system no longer counts once it is unmounted.
func (g *Guard) Hung() (paths []string) {
	g.mu.Lock()
	defer g.mu.Unlock()

	for c := range g.overdue {
		if c.device == "" || g.mounts.has(c.device) {
			paths = append(paths, c.path)
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

// Served reports whether a path is on a file system with a server, such as NFS or FUSE. The server is not contacted.
func (g *Guard) Served(path string) bool {
	if g.refusal(path, "") != nil {
		return false
	}
	device, _ := g.server(path)
	return device != ""
}

// server returns the device of a path's file system if that has a server, or "". Resolving the path reads local disks,
// which may hang too.
func (g *Guard) server(path string) (string, error) {
	var device string
	if err := g.Run(path, Limit, func(func()) error { device = deviceOf(g.mounts.served(), path); return nil }); err != nil {
		return "", err
	}
	return device, nil
}
