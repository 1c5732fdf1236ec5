package engine

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/containerd/errdefs"
	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"
	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/exitcode"
	"github.com/minictl/minictl/cmd/internal/host/network/endpoints"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
	"github.com/minictl/minictl/cmd/internal/pkg/undo"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/ctrd"
	"github.com/minictl/minictl/runtime/volume"
)

// ContainerStart starts a container. It returns, with warnings, when the process runs and every live host knows its names.
func (e *Engine) ContainerStart(ctx context.Context, ref string) ([]string, error) {
	return e.startOn(ctx, ref, volume.MountRequirements{})
}

// ContainerStartOn starts a replica's container on its terms. After a *volume.BusyError nothing has changed.
func (e *Engine) ContainerStartOn(ctx context.Context, ref string, terms volume.MountRequirements) error {
	_, err := e.startOn(ctx, ref, terms)
	return err
}

func (e *Engine) startOn(ctx context.Context, ref string, terms volume.MountRequirements) ([]string, error) {
	c, err := e.cfg.Containers.Find(ref)
	if err != nil {
		return nil, err
	}

	c.Op.Lock()
	defer c.Op.Unlock()

	switch {
	case c.Removed():
		return nil, apierror.NoSuchContainer(ref)
	case c.Status().State == mobycontainer.StatePaused:
		return nil, apierror.Conflict("cannot start a paused container, try unpause instead")
	case c.Status().Active():
		return nil, apierror.New(errdefs.ErrNotModified, "Container already started")
	}

	c.Backoff.Reset()
	if c.Status().RestartCount > 0 {
		c.Update(func(s *state.Status) { s.RestartCount = 0 })
	}

	warnings, err := e.start(ctx, c, terms)
	if _, busy := errors.AsType[*volume.BusyError](err); busy && terms.Leaving != nil { // a replica tries again
		return nil, err
	}
	if err != nil {
		e.startFailed(c, err)
		if c.Spec().HostConfig.AutoRemove {
			// docker's client waits for the removal of what --rm never started.
			if rerr := e.remove(context.WithoutCancel(ctx), c); rerr != nil {
				e.cfg.Log.Error("remove container that did not start", "container", c.ID, "err", rerr)
			}
		}
		return nil, err
	}
	return warnings, nil
}

// startFailed records why a start failed, with docker's exit code, and releases the clients that waited for it.
func (e *Engine) startFailed(c *inventory.Container, err error) {
	code := exitcode.Of(err)
	c.Update(func(s *state.Status) {
		s.Error, s.ExitCode = err.Error(), code
		s.Pid, s.SandboxPath, s.Endpoints, s.Serves = 0, "", nil, nil
	})
	c.StartFailed(err)
}

// refusedSetting reports whether the runtime or the kernel refused one of the container's settings, such as a sysctl.
// Only the error's text shows that.
func refusedSetting(err error) bool {
	text := err.Error()
	return strings.Contains(text, "OCI runtime create failed") &&
		(strings.HasSuffix(text, syscall.EINVAL.Error()) || strings.Contains(text, "is not in a separate kernel namespace"))
}

// run is one start in progress.
type run struct {
	e        *Engine
	c        *inventory.Container
	spec     container.Spec
	undo     undo.Steps
	network  *endpoints.Setup
	task     *ctrd.Task
	devices  container.DeviceAccess
	warnings []string
}

// start runs a container, or leaves nothing behind. c.Op must be held.
func (e *Engine) start(ctx context.Context, c *inventory.Container, terms volume.MountRequirements) (warnings []string, err error) {
	r := &run{e: e, c: c, spec: c.Spec()}
	defer func() {
		if err != nil {
			r.undo.Run(ctx)
		}
	}()

	if r.warnings, err = e.admit(ctx, &r.spec, terms); err != nil {
		return nil, err
	}
	r.undo.Add(func(context.Context) { e.cfg.Volumes.Unmount(&r.spec) })

	if r.network, err = e.cfg.Endpoints.Prepare(ctx, c, &r.undo); err != nil {
		return nil, err
	}
	if err := errors.Join(e.cfg.Volumes.Mount(&r.spec), failpoint.Step("mount")); err != nil {
		return nil, err
	}

	// runc and the network take about equally long, so they are prepared in parallel.
	var g errgroup.Group
	var netUndo undo.Steps
	g.Go(func() error { return r.makeTask(ctx, r.network.Netns()) })
	g.Go(func() error { return r.network.Join(ctx, &netUndo) })
	err = g.Wait()
	r.undo.Append(netUndo)
	if err != nil {
		return nil, err
	}

	if err := r.network.ServeNames(ctx, r.task, &r.undo); err != nil {
		return nil, err
	}
	if err := r.begin(ctx); err != nil {
		return nil, err
	}

	for _, w := range r.warnings {
		e.cfg.Log.Warn("started a container with a warning", "container", c.ID, "warning", w)
	}
	return r.warnings, nil
}

func (r *run) makeTask(ctx context.Context, netns string) error {
	if r.spec.HostConfig.IpcMode.IsShareable() {
		r.undo.Add(func(context.Context) { r.e.removeShm(r.spec.ID) })
	}

	program, warning := startOCI(r.spec.HostConfig.Runtime, r.e.cfg.Runtime.OCIRuntimes(ctx))
	if warning != "" {
		r.warnings = append(r.warnings, warning)
	}

	defer r.e.unpinSubpaths(r.spec.ID)
	spec, warnings, err := r.e.ociSpec(ctx, &r.spec, netns, program)
	if err != nil {
		return err
	}
	if err := r.e.cfg.Volumes.GiveUnowned(&r.spec, int(spec.Process.User.UID), int(spec.Process.User.GID)); err != nil {
		return err
	}
	if r.devices, err = r.e.cfg.Devices.Inject(spec, r.spec.HostConfig.DeviceRequests); err != nil {
		return exitcode.NotCommand(err)
	}

	r.warnings = append(r.warnings, warnings...)

	log, err := container.NewLog(&r.spec)
	if err != nil {
		return err
	}
	if !log.None {
		log.Dir = r.e.logDir(r.spec.ID)
	}

	c := r.spec.Config
	o := ctrd.TaskOptions{
		Spec:      spec,
		OCI:       program,
		Log:       log.Config,
		TTY:       c.Tty,
		OpenStdin: c.OpenStdin,
		StdinOnce: c.StdinOnce,
		Netns:     netns,
	}
	if err := failpoint.Step("task"); err != nil {
		return err
	}

	task, err := r.e.cfg.Runtime.NewTask(ctx, r.spec.ID, o)
	if err != nil {
		return startError(err)
	}

	failpoint.Reach("task-made")
	r.task = task
	r.undo.Add(func(ctx context.Context) { _ = task.Destroy(ctx) })
	return nil
}

// startError wraps runc's error as docker does. A bad command or setting is the client's fault.
func startError(err error) error {
	text := "failed to create task for container: " + err.Error()
	if exitcode.Of(err) != 128 || refusedSetting(err) {
		return apierror.Invalid("%s", text)
	}
	return fmt.Errorf("failed to create task for container: %w", err)
}

// begin publishes the endpoints and then starts the process. Other hosts could not answer its first packets otherwise.
func (r *run) begin(ctx context.Context) error {
	r.warnings = append(r.warnings, r.network.Commit(ctx, &r.undo)...)
	if err := errors.Join(r.c.ConnectEarly(ctx, r.task, &r.undo), failpoint.Step("begin")); err != nil {
		return err
	}

	warnings, err := r.network.Publish(ctx, &r.undo)
	r.warnings = append(r.warnings, warnings...)
	if err := errors.Join(err, failpoint.Step("start")); err != nil {
		return err
	}

	exit := r.task.Wait()
	if err := r.task.Start(ctx); err != nil {
		return startError(err)
	}
	failpoint.Reach("began")

	r.e.cfg.Volumes.Started(&r.spec, r.task.Pid())
	r.e.started(r.c, r.task, exit, r.devices)
	return nil
}

// started records that a container is running, and begins to watch it.
func (e *Engine) started(c *inventory.Container, task *ctrd.Task, exit <-chan ctrd.ExitStatus, devices container.DeviceAccess) {
	gone := c.SetTask(task)
	c.Update(func(s *state.Status) {
		s.State, s.Pid, s.StartedAt, s.ManuallyStopped = mobycontainer.StateRunning, task.Pid(), time.Now().UTC(), false
		s.Interrupted = false
		s.Devices = devices
		s.ExitCode, s.OOMKilled, s.FinishedAt = 0, false, time.Time{}
	})
	e.cfg.Names.UpdateLinks(c)
	e.event(c, events.ActionStart)
	e.monitorHealth(c, task, true)
	e.cfg.Background.Go(func() { e.watch(c, task, exit, gone) })
}

func (e *Engine) logDir(id string) string { return filepath.Join(e.cfg.Containers.Dir(id), "log") }
