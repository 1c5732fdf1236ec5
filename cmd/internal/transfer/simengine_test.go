package transfer_test

import (
	"context"
	"io"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"
	"github.com/moby/moby/api/types/image"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/pkg/undo"
	"github.com/minictl/minictl/cmd/internal/services/object"
	runtime "github.com/minictl/minictl/runtime/container"
	runtimeimage "github.com/minictl/minictl/runtime/image"
	"github.com/minictl/minictl/runtime/process"
	"github.com/minictl/minictl/runtime/volume"
	"github.com/minictl/minictl/runtime/wait"
)

// This file is an engine without processes. It calls package volumes where the real one does.

// firstPID is above the kernel's limit, so that /proc has no such process.
const firstPID = 1 << 23

type simContainer struct {
	spec runtime.Spec
	runtime.Status
	wasStopped, wasInterrupted bool
	announcedRun               *object.Status
}

// serves reports whether the container runs a server on the volume. The others are clients and web servers.
func (c *simContainer) serves() bool {
	return c.Running() && slices.Contains(serverPrograms, c.spec.Args()[0])
}

// isBroken reports whether the container exits before it is healthy. A later exit need not fail a release: a new service is ready
// as soon as it is healthy, and only updates are monitored.
func (c *simContainer) isBroken() bool { return strings.Contains(c.spec.ImageID, "crashing") }

func (h *host) hasServer() bool {
	for _, c := range h.containers {
		if c.serves() {
			return true
		}
	}
	return false
}

func (h *host) interruptContainers() {
	for _, c := range h.containers {
		if c.Running() {
			c.State = container.StateExited
			c.ExitCode = 137
			c.wasInterrupted = true
		}
	}
}

func (d *daemon) allContainers() (all []simContainer) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, c := range d.host.containers {
		all = append(all, *c)
	}
	return all
}

// update edits a container, and returns a copy.
func (d *daemon) update(id string, edit func(*simContainer)) (simContainer, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	c := d.host.containers[id]
	switch {
	case d.ctx.Err() != nil:
		return simContainer{}, d.ctx.Err()
	case c == nil:
		return simContainer{}, errdefs.ErrNotFound
	}
	edit(c)
	return *c, nil
}

func (d *daemon) find(id string) (simContainer, error) { return d.update(id, func(*simContainer) {}) }

func (d *daemon) restoreVolumes() {
	var stored []state.Container
	for _, c := range d.allContainers() {
		stored = append(stored, state.Container{Spec: c.spec, Status: state.Status{Status: c.Status}})
		if c.Running() {
			d.crashIfBroken(c)
		}
	}
	d.must(d.volumes.Restore(stored))
	d.volumes.Sweep(func(id string) bool { return d.host.containers[id] != nil })
}

// processes gives a server a second to open its files.
func (d *daemon) processes(pid int) []process.Process {
	for _, c := range d.allContainers() {
		if c.Pid == pid && c.serves() && time.Since(c.StartedAt) >= time.Second {
			return []process.Process{{Name: c.spec.Args()[0], Args: c.spec.Args(), Written: []string{"/data/rows"}}}
		}
	}
	return nil
}

func (d *daemon) ContainerCreate(
	_ context.Context, name string, _ api.CreateOptions, req container.CreateRequest,
) (container.CreateResponse, error) {
	mounts, err := runtime.Mounts(req.HostConfig)
	if err != nil {
		return container.CreateResponse{}, err
	}
	spec := runtime.Spec{ID: name, Name: name, ImageID: req.Image, Config: req.Config, HostConfig: req.HostConfig, Mounts: mounts}
	if err := d.volumes.Lifecycle.Take(&spec, &undo.Steps{}); err != nil {
		return container.CreateResponse{}, err
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	d.lastPID++
	d.host.containers[name] = &simContainer{spec: spec, Status: runtime.Status{State: container.StateCreated, Pid: firstPID + d.lastPID}}
	return container.CreateResponse{ID: name}, nil
}

func (d *daemon) ContainerStartOn(ctx context.Context, id string, terms volume.MountRequirements) error {
	c, err := d.find(id)
	if err != nil {
		return err
	}
	if _, err := d.volumes.Runs.Admit(ctx, &c.spec, terms); err != nil {
		return err
	}
	if err := d.volumes.Mounter.Mount(&c.spec); err != nil {
		d.volumes.Mounter.Unmount(&c.spec)
		return err
	}

	_, err = d.update(id, func(c *simContainer) {
		hadServer := d.host.hasServer()
		c.State = container.StateRunning
		c.StartedAt = time.Now()
		c.wasStopped, c.wasInterrupted = false, false
		if hadServer && c.serves() {
			d.t.Errorf("%s is a second server on the volume of %s", id, d.host.name)
		}
	})
	d.volumes.Runs.Started(&c.spec, c.Pid)
	d.crashIfBroken(c)
	return err
}

func (d *daemon) ContainerRestartOn(ctx context.Context, id string, terms volume.MountRequirements) error {
	return d.ContainerStartOn(ctx, id, terms)
}

func (d *daemon) ContainerAwaitRestart(id string, run object.Status, _ bool) error {
	_, err := d.update(id, func(c *simContainer) { c.State, c.announcedRun = container.StateRestarting, &run })
	return err
}

func (d *daemon) ContainerAnnouncedRun(id string) *object.Status {
	c, _ := d.find(id)
	return c.announcedRun
}

func (*daemon) ContainerCommands(string) (stoppedByUser, inProgress bool) { return false, false }

func (d *daemon) crashIfBroken(c simContainer) {
	if c.isBroken() {
		time.AfterFunc(100*time.Millisecond, func() { _ = d.exit(c.spec.ID, 1) })
	}
}

func (d *daemon) exit(id string, code int) error {
	c, err := d.update(id, func(c *simContainer) {
		c.State = container.StateExited
		c.ExitCode = code
	})
	if err != nil {
		return err
	}
	d.volumes.Mounter.Unmount(&c.spec)
	d.Publish(events.Message{Type: events.ContainerEventType, Actor: events.Actor{ID: id, Attributes: c.spec.Config.Labels}})
	return nil
}

// ContainerStop takes a moment, in which a successor could start too early.
func (d *daemon) ContainerStop(ctx context.Context, id, _ string, _ *int) error {
	if _, err := d.update(id, func(c *simContainer) { c.wasStopped = true }); err != nil {
		return err
	}
	wait.Sleep(ctx, 150*time.Millisecond)
	return d.exit(id, 0)
}

func (d *daemon) ContainerRemove(_ context.Context, id string, _, _ bool) error {
	c, err := d.update(id, func(*simContainer) { delete(d.host.containers, id) })
	if err != nil {
		return err
	}
	d.volumes.Mounter.Unmount(&c.spec)
	d.volumes.Lifecycle.Drop(&c.spec, c.Status)
	return nil
}

func (d *daemon) ContainerEnd(id string) (stopped, interrupted bool) {
	c, _ := d.find(id)
	return c.wasStopped, c.wasInterrupted
}

func (d *daemon) ContainerInspect(_ context.Context, id string, _ bool) (container.InspectResponse, error) {
	c, err := d.find(id)
	status := &container.State{Status: c.State, ExitCode: c.ExitCode, Health: &container.Health{Status: container.Healthy}}
	if c.Running() {
		status.Pid = c.Pid
	}
	if c.isBroken() {
		status.Health.Status = container.Starting
	}
	return container.InspectResponse{ID: id, Config: c.spec.Config, State: status}, err
}

func (d *daemon) ContainerList(_ context.Context, o api.ListOptions) (found []container.Summary, _ error) {
	for _, c := range d.allContainers() {
		summary := container.Summary{ID: c.spec.ID, Names: []string{"/" + c.spec.Name}, Labels: c.spec.Config.Labels, State: c.State}
		matches := len(o.Filters["volume"]) == 0
		for _, m := range c.spec.Mounts {
			summary.Mounts = append(summary.Mounts, container.MountPoint{Type: m.Type, Name: m.Name, Destination: m.Target, RW: !m.ReadOnly})
			matches = matches || o.Filters["volume"][m.Name]
		}
		if matches {
			found = append(found, summary)
		}
	}
	return found, nil
}

// Freeze has nothing to pause: the walk writes only while all daemons are idle.
func (*daemon) Freeze(ctx context.Context, _ []string, _ time.Duration, capture func(context.Context) error) (time.Duration, error) {
	return 0, capture(ctx)
}

// irrelevant stands in for images, networks, logs and progress, on which no rule about data depends.
type irrelevant struct{}

func (irrelevant) ImageInspect(context.Context, string) (image.InspectResponse, error) {
	return image.InspectResponse{}, nil
}

func (irrelevant) Resolve(_ context.Context, ref, _, _ string) runtimeimage.Resolution {
	return runtimeimage.Resolution{Ref: ref}
}

func (irrelevant) PullFromMembers(context.Context, string, api.Progress) (bool, error) {
	return true, nil
}
func (irrelevant) ImagePull(context.Context, string, string, string, api.Progress) error { return nil }
func (irrelevant) Seal(plain []byte) ([]byte, error)                                     { return plain, nil }
func (irrelevant) Open(sealed []byte) ([]byte, error)                                    { return sealed, nil }
func (irrelevant) Holders(context.Context, string) []string                              { return nil }
func (irrelevant) List(string, *object.Task)                                             {}
func (irrelevant) Serve(context.Context, string, *object.Task) ([]string, error)         { return nil, nil }
func (irrelevant) Withdraw(context.Context, string) ([]string, error)                    { return nil, nil }
func (irrelevant) SetEdge(context.Context, string, runtime.Edge) error                   { return nil }
func (irrelevant) EdgeAddress(string) netip.Addr                                         { return netip.Addr{} }
func (irrelevant) ClosedPorts() []object.ClosedPort                                      { return nil }
func (irrelevant) FreeServiceAddresses(context.Context, func(string, string) bool) error { return nil }
func (irrelevant) Reassign(context.Context, *object.Task, func(string, string) bool) error {
	return nil
}
func (irrelevant) ContainerRename(context.Context, string, string) error { return nil }
func (irrelevant) AppendToLog(string, string) error                      { return nil }
func (irrelevant) OOMKills(string) int                                   { return 0 }
func (irrelevant) StackLimitReached(string) int64                        { return 0 }
func (irrelevant) Status(string, string, int64, int64)                   {}
func (irrelevant) Stream(string)                                         {}
func (irrelevant) Write(context.Context, string, string, api.LogsOptions, bool, io.Writer) error {
	return nil
}

func (irrelevant) Keep(context.Context, object.Replica, *object.Task) (map[string][]netip.Addr, error) {
	return nil, nil
}
