package engine

import (
	"context"
	"syscall"

	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/runtime/container"
)

// StartReplica has the agent start a container, and waits until it has. isHandled is false if the agent does not have the
// container's task.
type StartReplica func(ctx context.Context, containerID string) (isHandled bool, err error)

// Commands implements the commands of users. They differ from the daemon's own calls for a replica's container: a user's stop
// lasts, and a user's start goes through the agent.
type Commands struct {
	*Lifecycle
	StartReplica StartReplica // nil on a host that runs no tasks
}

// ContainerStart starts a container; see [Lifecycle.ContainerStart].
func (cm Commands) ContainerStart(ctx context.Context, ref string) ([]string, error) {
	c, err := cm.containers.Find(ref)
	if err != nil {
		return nil, err
	}
	if cm.StartReplica != nil && isReplica(c) && !c.Status().Active() {
		if isHandled, err := cm.StartReplica(ctx, c.ID); isHandled {
			return nil, err
		}
	}
	return cm.Lifecycle.ContainerStart(ctx, c.ID)
}

// ContainerStop stops a container; see [Lifecycle.ContainerStop].
func (cm Commands) ContainerStop(ctx context.Context, ref, sig string, timeout *int) error {
	c, err := cm.containers.Find(ref)
	if err != nil {
		return err
	}
	if sig != "" {
		if _, err := container.ParseSignal(sig); err != nil {
			return err
		}
	}
	markStoppedByUser(c)
	return cm.Lifecycle.ContainerStop(ctx, c.ID, sig, timeout)
}

// ContainerKill signals a container; see [Lifecycle.ContainerKill]. Only SIGKILL and its stop signal count as a stop.
func (cm Commands) ContainerKill(ctx context.Context, ref, sig string) error {
	c, err := cm.containers.Find(ref)
	if err != nil {
		return err
	}
	signal := syscall.SIGKILL
	if sig != "" {
		if signal, err = container.ParseSignal(sig); err != nil {
			return err
		}
	}

	// Any signal cancels a pending restart.
	st := c.Status()
	if st.Active() && (signal == syscall.SIGKILL || signal == stopSignal(c.Spec().Config) || !st.Running()) {
		markStoppedByUser(c)
	}
	return cm.Lifecycle.ContainerKill(ctx, ref, sig)
}

// ContainerRestart stops a container if it runs, and starts it.
func (cm Commands) ContainerRestart(ctx context.Context, ref, sig string, timeout *int) error {
	c, err := cm.containers.Find(ref)
	if err != nil {
		return err
	}
	defer c.BeginRestart()()

	if _, err := cm.cancelRestart(c); err != nil {
		return err
	}
	if c.Status().Running() {
		if err := cm.stop(ctx, c, sig, timeout); err != nil {
			return err
		}
	}

	if _, err := cm.ContainerStart(ctx, c.ID); err != nil {
		return err
	}

	publishEvent(cm.events, c, events.ActionRestart)
	return nil
}

// markStoppedByUser keeps the agent from restarting a replica's container. It comes before the signal, so that the agent finds the
// mark with the exit. It also holds for a container that has just crashed.
func markStoppedByUser(c *inventory.Container) {
	if isReplica(c) {
		c.Update(func(s *state.Status) { s.StoppedByUser = true })
	}
}
