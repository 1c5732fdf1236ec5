package agent

import (
	"context"
	"fmt"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/wait"
)

// A service may choose its container's name. The container is created under its task's name all the same, so that it can be
// prepared while its predecessor runs. It takes the chosen one when it starts, and keeps it until a successor does.

// nameHolder returns the task's container that has t's chosen name, or nil. Any other container with it is an error.
func (a *Agent) nameHolder(ctx context.Context, t *object.Task) (*container.InspectResponse, error) {
	name := t.Options.Name
	if name == "" {
		return nil, nil
	}

	c, err := a.cfg.Containers.ContainerInspect(ctx, name, false)
	switch {
	case errdefs.IsNotFound(err), err == nil && c.Name != "/"+name: // the latter is the start of an ID
		return nil, nil
	case err != nil:
		return nil, err
	case !object.IsTaskContainer(name, c.Config.Labels):
		return nil, fmt.Errorf("the container name %[1]s is in use on this host by container %.12[2]s, which belongs to no service: "+
			"remove it with `minictl rm -f %[1]s`, or rename it", name, c.ID)
	}
	return &c, nil
}

// takeName gives the container its chosen name, once the container that had it has ended.
func (r *runner) takeName(ctx context.Context, t *object.Task) error {
	name := t.Options.Name
	for name != "" {
		holder, err := r.a.nameHolder(ctx, t)
		switch {
		case err != nil:
			return err
		case holder == nil:
			return r.a.cfg.Containers.ContainerRename(ctx, r.container, name)
		case holder.ID == r.container:
			return nil
		}

		labels := holder.Config.Labels
		switch {
		case !(observed{state: holder.State.Status}).alive():
			if err := r.a.cfg.Containers.ContainerRename(ctx, holder.ID, labels[object.LabelTaskName]); err != nil && !errdefs.IsNotFound(err) {
				return err
			}
		case r.a.wanted(labels[object.LabelTaskID]):
			return fmt.Errorf("the container name %s is in use on this host by a replica of service %s", name, labels[object.LabelServiceName])
		case !wait.Sleep(ctx, writerPause):
			return ctx.Err()
		}
	}
	return nil
}

// wanted reports whether the task with a DockerID exists and is meant to run.
func (a *Agent) wanted(dockerID string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()

	t := a.view.DockerTask(dockerID)
	return t != nil && t.Wanted()
}
