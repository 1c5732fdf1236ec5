package engine

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/state/eventlog"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/pkg/background"
	"github.com/minictl/minictl/runtime/ctrd"
)

// Attacher connects clients to containers' standard streams and terminals.
type Attacher struct {
	background *background.Group
	events     *eventlog.Feed
	containers *inventory.Inventory

	logs *Logs
}

func newAttacher(cfg Config, logs *Logs) *Attacher {
	return &Attacher{
		background: cfg.Background,
		events:     cfg.Events,
		containers: cfg.Containers,
		logs:       logs,
	}
}

// ContainerTTY reports whether a container's output is one raw stream.
func (a *Attacher) ContainerTTY(_ context.Context, ref string) (bool, error) {
	c, err := a.containers.Find(ref)
	if err != nil {
		return false, err
	}
	return c.Spec().Config.Tty, nil
}

// ContainerAttach connects a client with a container's streams, now or as soon as it starts.
func (a *Attacher) ContainerAttach(ctx context.Context, ref string, opts api.AttachOptions) (api.Stream, error) {
	c, err := a.containers.Find(ref)
	if err != nil {
		return nil, err
	}
	if c.Status().State == "paused" {
		return nil, apierror.Conflict("container %s is paused, unpause the container before attach", ref)
	}

	keys, err := escapeKeys(opts.DetachKeys)
	if err != nil {
		return nil, err
	}

	o := ctrd.AttachOptions{Stdin: opts.Stdin && c.Spec().Config.OpenStdin, Stdout: opts.Stdout, Stderr: opts.Stderr}
	publishEvent(a.events, c, events.ActionAttach)
	var live api.Stream
	switch {
	case !opts.Stream:
		live = emptyStream{}
	default:
		if live, err = a.liveStream(ctx, c, o, opts); err != nil {
			return nil, err
		}
	}

	detached := func() { publishEvent(a.events, c, events.ActionDetach) }
	live = escapable(live, c.Spec().Config.Tty && opts.Stdin, keys, detached)
	if opts.Logs {
		return a.withLogs(ctx, c, opts, live), nil
	}
	return live, nil
}

// liveStream attaches to the current run, or else to the next one.
func (a *Attacher) liveStream(
	ctx context.Context, c *inventory.Container, o ctrd.AttachOptions, opts api.AttachOptions,
) (api.Stream, error) {
	task, next := c.TaskOrNext(o)
	if task == nil {
		return next, nil
	}

	// The shim learns of an exit first. If it does not answer, Attach fails too.
	if status, _ := task.Status(ctx); status != "stopped" {
		s, err := task.Attach(ctx, o)
		if err == nil {
			return c.UntilExit(task, s), nil
		}
		if !errdefs.IsNotFound(err) && !task.Exited() {
			return nil, err
		}
	}

	recorded, _ := c.PendingExit(task)
	return c.UntilExit(task, a.endedStream(ctx, c, opts, recorded)), nil
}

// endedStream replays from the log the output of a run that has just ended. Compose 1, for one, attaches only after the start, and
// would miss all of a quick command's output. The log is complete when recorded is closed, or if that is nil.
func (a *Attacher) endedStream(ctx context.Context, c *inventory.Container, opts api.AttachOptions, recorded <-chan struct{}) api.Stream {
	if opts.Logs || !opts.Stdout && !opts.Stderr {
		return emptyStream{} // withLogs shows it
	}
	return a.loggedSince(ctx, c, opts, c.Began(), recorded, emptyStream{})
}

// withLogs returns a stream of the logged output followed by the live output.
func (a *Attacher) withLogs(
	ctx context.Context, c *inventory.Container, opts api.AttachOptions, live api.Stream,
) api.Stream {
	return a.loggedSince(ctx, c, opts, time.Time{}, nil, live)
}

// loggedSince returns a stream of the log from a time on, followed by live. Unless complete is nil, it follows the log until that
// is closed.
func (a *Attacher) loggedSince(
	ctx context.Context, c *inventory.Container, opts api.AttachOptions, since time.Time, complete <-chan struct{}, live api.Stream,
) api.Stream {
	o := api.LogsOptions{Stdout: opts.Stdout, Stderr: opts.Stderr, Tail: "all", Follow: complete != nil}
	if !since.IsZero() {
		o.Since = since.Format(time.RFC3339Nano)
	}

	opened := make(chan struct{})
	hooks := logHooks{done: complete, opened: sync.OnceFunc(func() { close(opened) })}
	pr, pw := io.Pipe()
	a.background.Go(func() {
		defer hooks.opened() // also after a failure
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(a.background.Context(), cancel)()
		_ = pw.CloseWithError(a.logs.writeLogs(ctx, c, hooks, o, containerFramer(c, o), pw))
	})

	// With --rm, the log is removed as soon as it is complete.
	select {
	case <-opened:
	case <-a.background.Context().Done():
	}
	return &loggedStream{Stream: live, both: io.MultiReader(pr, live), past: pr}
}

type loggedStream struct {
	api.Stream
	both io.Reader
	past *io.PipeReader
}

// Read reads the log first, then the live stream.
func (l *loggedStream) Read(p []byte) (int, error) { return l.both.Read(p) }

// Close detaches from both.
func (l *loggedStream) Close() error { return errors.Join(l.past.Close(), l.Stream.Close()) }

// emptyStream is attached to nothing.
type emptyStream struct{}

// Read returns io.EOF.
func (emptyStream) Read([]byte) (int, error) { return 0, io.EOF }

// Write discards p.
func (emptyStream) Write(p []byte) (int, error) { return len(p), nil }

// CloseWrite does nothing.
func (emptyStream) CloseWrite() error { return nil }

// Close does nothing.
func (emptyStream) Close() error { return nil }

// ContainerResize sets the terminal's size.
func (a *Attacher) ContainerResize(ctx context.Context, ref string, height, width uint32) error {
	c, err := a.containers.Find(ref)
	if err != nil {
		return err
	}
	task := c.Task()
	if task == nil {
		return apierror.Conflict("cannot resize a stopped container: container %s is not running", c.ID)
	}
	return task.Resize(ctx, height, width)
}
