package ctrd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	tasksapi "github.com/containerd/containerd/api/services/tasks/v1"
	"github.com/containerd/containerd/api/types/runc/options"
	containerd "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/containers"
	"github.com/containerd/containerd/v2/core/mount"
	"github.com/containerd/containerd/v2/core/runtime"
	"github.com/containerd/containerd/v2/pkg/cio"
	"github.com/containerd/containerd/v2/pkg/oci"
	"github.com/containerd/errdefs"
	"github.com/containerd/errdefs/pkg/errgrpc"
	"github.com/containerd/ttrpc"
	"github.com/containerd/typeurl/v2"
	specs "github.com/opencontainers/runtime-spec/specs-go"

	"github.com/minictl/minictl/runtime/logs"
	"github.com/minictl/minictl/runtime/shim/wire"
)

// TaskOptions configure one run of a container.
type TaskOptions struct {
	Spec *specs.Spec
	OCI  string // the name of an OCI runtime; "": the default
	Log  logs.Config
	// StdinOnce closes the container's stdin when the first client's input ends.
	TTY, OpenStdin, StdinOnce bool
	// Netns is the path of the network namespace; "" leaves it to Spec.
	Netns string
}

// ExitStatus is how a process ended.
type ExitStatus struct {
	// Code is the exit code, 128 + the signal's number for one killed.
	Code uint32
	At   time.Time
	// OOM is set if the kernel OOM-killed a process of the container.
	OOM bool
	// StackLimit is Task.StackLimitReached at the time of the exit.
	StackLimit int64
	// Err is set when the code is not the process's own: the shim was killed, or
	// the runtime was closed while waiting.
	Err error
}

// Task is the process of a container, created, running or stopped.
type Task struct {
	id     string
	rt     *Runtime
	task   containerd.Task
	socket string // where the shim serves the container's stdio
	cgroup string // the cgroup's path, as in the spec
	exit   exit

	ownHits, stackHits limitHits
}

// newTaskTimeout bounds the start of a shim and "runc create", which nothing else interrupts.
const newTaskTimeout = 5 * time.Minute

// NewTask runs "runc create": it creates the namespaces, and the process waits for Start. The container must
// not be running.
func (r *Runtime) NewTask(ctx context.Context, id string, o TaskOptions) (*Task, error) {
	ctx = r.ctx(ctx)
	program, err := FindOCI(o.OCI)
	if err != nil {
		return nil, err
	}

	if err := r.clearLastRun(ctx, id); err != nil {
		return nil, err
	}

	spec := withNetns(o.Spec, o.Netns)
	c, err := r.client.LoadContainer(ctx, id)
	if err != nil {
		return nil, err
	}

	mounts, err := r.snapshotterOf(ctx, id).Mounts(ctx, id)
	if err != nil {
		return nil, err
	}
	r.markAsContainer(id, mounts) // an earlier release may have created the container, or a power cut may have lost the file

	t := r.newTask(id, spec)
	stdio := wire.Stdio{Socket: t.socket, Log: o.Log, TTY: o.TTY, Stdin: o.OpenStdin, StdinOnce: o.StdinOnce}
	// minictl's shim handles stdio and logs itself. Its settings travel as a URI in place of the stdout path.
	streams := cio.Config{Terminal: o.TTY, Stdout: stdio.URI()}
	// Without this, an older crun would make the container's user the owner of the host's /dev/null.
	if !o.OpenStdin && !o.TTY && program == crun && mountsHostNull(spec) {
		streams.Stdin = emptyStdinForCrun(spec.Process.User)
	}

	// containerd loses track of a shim whose start is canceled. The caller deletes a task that it no longer wants.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), newTaskTimeout)
	defer cancel()

	encoded, err := typeurl.MarshalAny(spec)
	if err != nil {
		return nil, fmt.Errorf("encode spec: %w", err)
	}

	runc := &options.Options{Root: filepath.Join(r.cfg.State, program), BinaryName: program}
	done := r.cgroups.holdParents(t.cgroup) // keeps the empty parent cgroups from being removed meanwhile
	if r.server != nil {
		t.task, err = r.createEmbedded(ctx, c, encoded, mounts, streams, runc)
	} else {
		t.task, err = r.createExternal(ctx, c, encoded, streams, runc)
	}
	done()
	if err != nil {
		t.forget()
		return nil, explainHookError(asRuncError(err), spec)
	}
	if stack, isInStack := t.stackCgroup(); isInStack {
		t.stackHits.count = stack.MemoryLimitHits()
	}
	return r.adopt(t), nil
}

// createExternal creates a task through containerd's API, which takes the spec from the container's record. It names the current
// shim, because the one in the record is immutable, and would be stale after an upgrade.
func (r *Runtime) createExternal(
	ctx context.Context, c containerd.Container, spec typeurl.Any, io cio.Config, o *options.Options,
) (containerd.Task, error) {
	if _, err := r.records.Update(ctx, containers.Container{ID: c.ID(), Spec: spec}, "spec"); err != nil {
		return nil, fmt.Errorf("update container: %w", err)
	}

	streams := func(string) (cio.IO, error) { return fixedIO{io}, nil }
	return c.NewTask(ctx, streams, func(_ context.Context, _ *containerd.Client, info *containerd.TaskInfo) error {
		info.RuntimePath, info.Options = r.shim, o
		return nil
	})
}

// createEmbedded passes the spec directly to containerd's task manager, which keeps it in the bundle. The spec is not
// needed after a reboot, so this saves a synced write to the container's record.
func (r *Runtime) createEmbedded(
	ctx context.Context, c containerd.Container, spec typeurl.Any, mounts []mount.Mount, io cio.Config, o *options.Options,
) (containerd.Task, error) {
	encoded, err := typeurl.MarshalAny(o)
	if err != nil {
		return nil, err
	}

	_, err = r.server.tasks.Create(ctx, c.ID(), runtime.CreateOpts{
		Spec: spec, Rootfs: mounts, Runtime: r.launcher, TaskOptions: encoded,
		IO: runtime.IO{Terminal: io.Terminal, Stdin: io.Stdin, Stdout: io.Stdout},
	})
	if err != nil {
		return nil, errgrpc.ToNative(errgrpc.ToGRPC(err)) // the same error as containerd's API would return
	}

	task, err := c.Task(ctx, nil)
	for errdefs.IsDeadlineExceeded(err) && ctx.Err() == nil { // containerd gives the shim only two seconds
		task, err = c.Task(ctx, nil)
	}
	if err != nil {
		undo, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
		defer cancel()
		_, _ = r.server.tasks.Delete(undo, c.ID()) // if this fails, the next daemon destroys the task
	}
	return task, err
}

// specOf returns the spec of a container's task, or at least the fields that newTask reads.
func (r *Runtime) specOf(ctx context.Context, c containerd.Container) (*specs.Spec, error) {
	if r.server == nil {
		return c.Spec(ctx)
	}

	text, err := os.ReadFile(filepath.Join(r.bundle(c.ID()), oci.ConfigFilename))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("its shim has just gone: %w", errdefs.ErrNotFound)
	}
	if err != nil {
		return nil, err
	}

	var part struct { // decoding the seccomp filter would take a tenth of a daemon's start
		Process struct{ Terminal bool }
		Linux   struct{ CgroupsPath string }
	}
	if err := json.Unmarshal(text, &part); err != nil {
		return nil, fmt.Errorf("read the spec of %s: %w", c.ID(), err)
	}
	return &specs.Spec{Process: &specs.Process{Terminal: part.Process.Terminal}, Linux: &specs.Linux{CgroupsPath: part.Linux.CgroupsPath}}, nil
}

// LoadTask returns a container's task, including one that an earlier daemon started, or ErrNotFound.
func (r *Runtime) LoadTask(ctx context.Context, id string) (*Task, error) {
	r.mu.Lock()
	t := r.tasks[id]
	r.mu.Unlock()
	if t != nil {
		return t, nil
	}

	ctx = r.ctx(ctx)
	c, err := r.client.LoadContainer(ctx, id)
	if err != nil {
		return nil, err
	}

	task, err := c.Task(ctx, nil)
	if err != nil {
		return nil, err
	}
	spec, err := r.specOf(ctx, c)
	if err != nil {
		return nil, err
	}

	t = r.newTask(id, spec)
	t.task = task
	return r.adopt(t), nil
}

func (r *Runtime) newTask(id string, spec *specs.Spec) *Task {
	t := &Task{id: id, rt: r, socket: r.socket(id), exit: newExit()}
	if spec.Linux != nil {
		t.cgroup = spec.Linux.CgroupsPath
	}
	return t
}

// socket is the path of a container's shim socket: 16 of the ID's characters, so
// that it stays short.
func (r *Runtime) socket(id string) string {
	return filepath.Join(r.cfg.SocketDir, id[:min(16, len(id))]+".sock")
}

// adopt registers t and starts waiting for its exit. If the container has a Task already, adopt returns that instead.
func (r *Runtime) adopt(t *Task) *Task {
	r.mu.Lock()
	defer r.mu.Unlock()
	if known := r.tasks[t.id]; known != nil {
		return known
	}
	r.tasks[t.id] = t
	r.waits.Go(func() { t.await(r.ctx(r.life)) })
	return t
}

// await publishes the exit status of the main process.
func (t *Task) await(ctx context.Context) {
	status := t.awaitExit(ctx, "")
	if status.Err == nil {
		status.OOM, status.StackLimit = t.OOMKills() > 0, t.StackLimitReached()
	}
	t.exit.set(status)
}

// retryInterval is the pause between two calls to a containerd that does not answer.
const retryInterval = 100 * time.Millisecond

// awaitExit blocks until the shim returns the exit status of an exec, or of the main process if execID is empty.
// It does not rely on events, which can be lost.
func (t *Task) awaitExit(ctx context.Context, execID string) ExitStatus {
	req := &tasksapi.WaitRequest{ContainerID: t.id, ExecID: execID}
	retry := time.NewTicker(retryInterval)
	defer retry.Stop()

	for {
		resp, err := t.rt.client.TaskService().Wait(ctx, req)
		if err == nil {
			return ExitStatus{Code: resp.ExitStatus, At: resp.ExitedAt.AsTime()}
		}
		// An external containerd may be restarting, so retry until it reports that the task is gone. That means the
		// shim died, and the container with it.
		if errdefs.IsNotFound(errgrpc.ToNative(err)) {
			return ExitStatus{Code: 128 + uint32(syscall.SIGKILL), At: time.Now(), Err: fmt.Errorf("the container's shim is gone: %w", err)}
		}

		select {
		case <-ctx.Done():
			return ExitStatus{Code: containerd.UnknownExitStatus, At: time.Now(), Err: ctx.Err()}
		case <-retry.C:
		}
	}
}

// Start runs the created process. Errors use runc's text, also under crun.
func (t *Task) Start(ctx context.Context) error { return asRuncError(t.task.Start(t.rt.ctx(ctx))) }

// Pid returns the process ID in the daemon's pid namespace.
func (t *Task) Pid() int { return int(t.task.Pid()) }

// Kill signals the main process, or all of the container's processes. It returns ErrNotFound after the exit.
func (t *Task) Kill(ctx context.Context, sig syscall.Signal, all bool) error {
	ctx = t.rt.ctx(ctx)
	if t.rt.server == nil {
		_, err := t.rt.client.TaskService().Kill(ctx, &tasksapi.KillRequest{ContainerID: t.id, Signal: uint32(sig), All: all})
		return shimGone(errgrpc.ToNative(err))
	}

	// The task service would first read the container's record, and so wait for a commit that a hung disk has interrupted.
	shim, err := t.rt.server.tasks.Get(ctx, t.id)
	if err != nil {
		return err
	}
	return shimGone(shim.Kill(ctx, uint32(sig), all))
}

// shimGone maps a closed shim connection to ErrNotFound: the shim exits right after its container, and a signal can
// race with that. containerd's API preserves only the error's text.
func shimGone(err error) error {
	if err != nil && strings.HasSuffix(err.Error(), ttrpc.ErrClosed.Error()) {
		return fmt.Errorf("%w: %w", err, errdefs.ErrNotFound)
	}
	return err
}

// Wait returns a new channel that receives the exit status once.
func (t *Task) Wait() <-chan ExitStatus { return t.exit.wait() }

// Resize sets the terminal's size in characters.
func (t *Task) Resize(ctx context.Context, h, w uint32) error {
	return t.task.Resize(t.rt.ctx(ctx), w, h)
}

// exitStatusTimeout is how long a failed Pause waits for the shim to report that the process has exited.
const exitStatusTimeout = 5 * time.Second

// Pause freezes all processes of the container.
func (t *Task) Pause(ctx context.Context) error {
	err := t.task.Pause(t.rt.ctx(ctx))
	if err == nil {
		return nil
	}

	// The shim returns an unclassified error for a process that has just exited, and may learn of the exit later than runc.
	select {
	case <-t.exit.done:
		return fmt.Errorf("container is not running: %w", errdefs.ErrFailedPrecondition)
	case <-time.After(exitStatusTimeout):
	case <-ctx.Done():
	}
	return err
}

// Resume is the reverse of Pause. Like Kill it reads no record, because a paused container needs both in order to stop.
func (t *Task) Resume(ctx context.Context) error {
	ctx = t.rt.ctx(ctx)
	if t.rt.server == nil {
		return t.task.Resume(ctx)
	}

	shim, err := t.rt.server.tasks.Get(ctx, t.id)
	if err != nil {
		return err
	}
	return shim.Resume(ctx)
}

// Update changes the limits of the running container.
func (t *Task) Update(ctx context.Context, res *specs.LinuxResources) error {
	return t.task.Update(t.rt.ctx(ctx), containerd.WithResources(res))
}

// Status is "created", "running", "paused", "pausing" or "stopped".
func (t *Task) Status(ctx context.Context) (string, error) {
	s, err := t.task.Status(t.rt.ctx(ctx))
	if err != nil {
		return "", err
	}
	return string(s.Status), nil
}

// Pids lists the container's processes, in the daemon's pid namespace.
func (t *Task) Pids(ctx context.Context) ([]int, error) {
	all, err := t.task.Pids(t.rt.ctx(ctx))
	if err != nil {
		return nil, err
	}
	pids := make([]int, len(all))
	for i, p := range all {
		pids[i] = int(p.Pid)
	}
	return pids, nil
}

// fixedIO is a cio.IO that only carries a configuration; the shim does the copying.
type fixedIO struct{ cfg cio.Config }

func (f fixedIO) Config() cio.Config { return f.cfg }
func (f fixedIO) Cancel()            {}
func (f fixedIO) Wait()              {}
func (f fixedIO) Close() error       { return nil }

// withNetns returns a copy of the spec with the network namespace path set. It also fills in a missing root path.
func withNetns(s *specs.Spec, path string) *specs.Spec {
	out := *s
	if out.Root == nil {
		out.Root = &specs.Root{}
	}

	if out.Root.Path == "" { // containerd mounts the root at "rootfs" in the bundle
		root := *out.Root
		root.Path = "rootfs"
		out.Root = &root
	}
	if path == "" {
		return &out
	}

	linux := specs.Linux{}
	if out.Linux != nil {
		linux = *out.Linux
	}

	var spaces []specs.LinuxNamespace
	for _, ns := range linux.Namespaces {
		if ns.Type != specs.NetworkNamespace {
			spaces = append(spaces, ns)
		}
	}

	linux.Namespaces = append(spaces, specs.LinuxNamespace{Type: specs.NetworkNamespace, Path: path})
	out.Linux = &linux
	return &out
}

// Exited reports whether the process has exited.
func (t *Task) Exited() bool {
	select {
	case <-t.exit.done:
		return true
	default:
		return false
	}
}

// exit is a status that is set once and read by many.
type exit struct {
	done   chan struct{}
	once   *sync.Once
	status *ExitStatus
}

func newExit() exit {
	return exit{done: make(chan struct{}), once: new(sync.Once), status: new(ExitStatus)}
}

func (e exit) set(s ExitStatus) {
	e.once.Do(func() {
		*e.status = s
		close(e.done)
	})
}

func (e exit) wait() <-chan ExitStatus {
	ch := make(chan ExitStatus, 1)
	go func() {
		<-e.done
		ch <- *e.status
	}()
	return ch
}
