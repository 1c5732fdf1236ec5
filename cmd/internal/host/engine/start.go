package engine

import (
	"context"
	"errors"
	"fmt"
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
func (lc *Lifecycle) ContainerStart(ctx context.Context, ref string) ([]string, error) {
	warnings, err := lc.startOn(ctx, ref, volume.MountRequirements{})
	if err != nil {
		return nil, err
	}
	if c, err := lc.containers.Find(ref); err == nil { // --rm may have removed it
		warnings = append(warnings, lc.ports.FirewallWarnings(ctx, c.Spec().Name, c.Status().Endpoints)...)
	}
	return warnings, nil
}

// ContainerStartOn starts a replica's container on its terms. After a *volume.BusyError or an object.AddressPendingError nothing
// has changed.
func (lc *Lifecycle) ContainerStartOn(ctx context.Context, ref string, terms volume.MountRequirements) error {
	_, err := lc.startOn(ctx, ref, terms)
	return err
}

func (lc *Lifecycle) startOn(ctx context.Context, ref string, terms volume.MountRequirements) ([]string, error) {
	c, err := lc.containers.Find(ref)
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
	if st := c.Status(); st.RestartCount > 0 || st.StoppedByUser { // before the start, so that a stop during it lasts
		c.Update(func(s *state.Status) { s.RestartCount, s.StoppedByUser = 0, false })
	}

	warnings, err := lc.start(ctx, c, terms)
	if isReasonToWait(err) && terms.Leaving != nil { // a replica tries again
		return nil, err
	}
	if err != nil {
		lc.startFailed(c, err)
		if c.Spec().HostConfig.AutoRemove {
			// docker's client waits for the removal of what --rm never started.
			if rerr := lc.remove(context.WithoutCancel(ctx), c); rerr != nil {
				lc.log.Error("remove container that did not start", "container", c.ID, "err", rerr)
			}
		}
		return nil, err
	}
	return warnings, nil
}

// startFailed records why a start failed, with docker's exit code, and releases the clients that waited for it.
func (lc *Lifecycle) startFailed(c *inventory.Container, err error) {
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
	c        *inventory.Container // nil for the trial container, as is network
	spec     container.Spec
	undo     undo.Steps
	network  *endpoints.Setup
	task     *ctrd.Task
	stack    string // in whose cgroup the task is, if any
	devices  container.DeviceAccess
	warnings []string
}

// start runs a container, or leaves nothing behind. c.Op must be held.
func (lc *Lifecycle) start(
	ctx context.Context, c *inventory.Container, terms volume.MountRequirements,
) (warnings []string, err error) {
	r := &run{c: c, spec: c.Spec()}
	defer func() {
		if err != nil {
			r.undo.Run(ctx)
		}
	}()

	if r.warnings, err = lc.admit(ctx, &r.spec, terms); err != nil {
		return nil, err
	}
	r.undo.Add(func(context.Context) { lc.volumes.Mounter.Unmount(&r.spec) })

	if r.network, err = lc.endpoints.Prepare(ctx, c, &r.undo); err != nil {
		return nil, err
	}
	if err := errors.Join(lc.volumes.Mounter.Mount(&r.spec), failpoint.Step("mount")); err != nil {
		return nil, err
	}

	// runc and the network take about equally long, so they are prepared in parallel.
	var g errgroup.Group
	var netUndo undo.Steps
	g.Go(func() error { return lc.tasks.makeTask(ctx, r, r.network.Netns()) })
	g.Go(func() error { return r.network.Join(ctx, &netUndo) })
	err = g.Wait()
	r.undo.Append(netUndo)
	if err != nil {
		return nil, err
	}

	if err := r.network.ServeNames(ctx, r.task, &r.undo); err != nil {
		return nil, err
	}
	if err := lc.begin(ctx, r); err != nil {
		return nil, err
	}

	for _, w := range r.warnings {
		lc.log.Warn("started a container with a warning", "container", c.ID, "warning", w)
	}
	return r.warnings, nil
}

// makeTask creates r.task in the network namespace at the path netns, without starting the task.
func (b *taskBuilder) makeTask(ctx context.Context, r *run, netns string) error {
	if r.spec.HostConfig.IpcMode.IsShareable() {
		r.undo.Add(func(context.Context) { b.mounter.removeShm(r.spec.ID) })
	}

	program, warning := startOCI(r.spec.HostConfig.Runtime, b.runtime.OCIRuntimes(ctx))
	if warning != "" {
		r.warnings = append(r.warnings, warning)
	}

	defer b.mounter.unpinSubpaths(r.spec.ID)
	spec, warnings, err := b.ociSpec(ctx, r, netns, program)
	if err != nil {
		return err
	}
	if err := b.volumes.Mounter.GiveUnowned(&r.spec, int(spec.Process.User.UID), int(spec.Process.User.GID)); err != nil {
		return err
	}
	if r.devices, err = b.devices.Inject(spec, r.spec.HostConfig.DeviceRequests); err != nil {
		return exitcode.NotCommand(err)
	}

	r.warnings = append(r.warnings, warnings...)

	log, err := container.NewLog(&r.spec)
	if err != nil {
		return err
	}
	if !log.None {
		log.Dir = b.logs.logDir(r.spec.ID)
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

	task, err := b.runtime.NewTask(ctx, r.spec.ID, o)
	if err != nil {
		return startError(err)
	}

	failpoint.Reach("task-made")
	r.task = task
	r.undo.Add(func(ctx context.Context) { _ = task.Destroy(ctx) })
	if r.stack == "" {
		return nil
	}
	// The stack's cgroup exists now, and the container's program has yet to start.
	warnings, err = b.stacks.enforceAtStart(ctx, r.stack)
	r.warnings = append(r.warnings, warnings...)
	return err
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
func (lc *Lifecycle) begin(ctx context.Context, r *run) error {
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

	lc.volumes.Runs.Started(&r.spec, r.task.Pid())
	lc.started(r.c, r.task, exit, r.devices)
	return nil
}

// started records that a container is running, and begins to watch it.
func (lc *Lifecycle) started(
	c *inventory.Container, task *ctrd.Task, exit <-chan ctrd.ExitStatus, devices container.DeviceAccess,
) {
	gone := c.SetTask(task)
	c.Update(func(s *state.Status) {
		s.State, s.Pid, s.StartedAt, s.ManuallyStopped = mobycontainer.StateRunning, task.Pid(), time.Now().UTC(), false
		s.Interrupted = false
		s.Devices = devices
		s.ExitCode, s.OOMKilled, s.FinishedAt = 0, false, time.Time{}
	})
	lc.names.UpdateLinks(c)
	publishEvent(lc.events, c, events.ActionStart)
	lc.health.monitorHealth(c, task, true)
	lc.background.Go(func() { lc.watch(c, task, exit, gone) })
}
