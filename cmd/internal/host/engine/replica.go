package engine

import (
	"context"
	"errors"

	"github.com/containerd/errdefs"
	mobycontainer "github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/volume"
)

// A replica's container has no restart policy, because the engine cannot know whether the cluster has replaced the replica, and
// has neither its secrets nor its volumes' identities. The agent restarts it instead, with the methods in this file. To clients
// that looks like a restart by a policy.

// isReasonToWait reports whether the agent repeats a start that has returned err, so that the start does not count as failed.
func isReasonToWait(err error) bool {
	_, isBusy := errors.AsType[*volume.BusyError](err)
	_, lacksAddress := errors.AsType[object.AddressPendingError](err)
	return isBusy || lacksAddress
}

func isReplica(c *inventory.Container) bool {
	spec := c.Spec()
	service, _ := object.ServiceOf(&spec)
	return service != ""
}

// ContainerCommands reports whether a user has stopped a replica's container, and whether a restart or a removal is at work on it.
func (lc *Lifecycle) ContainerCommands(id string) (stoppedByUser, inProgress bool) {
	c, err := lc.containers.Find(id)
	if err != nil {
		return false, false
	}
	inProgress = c.Restarting() || c.Removing()
	return c.Status().StoppedByUser, inProgress
}

// ContainerAwaitRestart puts an exited container into the state restarting, until [Lifecycle.ContainerRestartOn] or a stop.
// An automatic restart counts in RestartCount, and is a conflict if a user has stopped the container. Any other resets both.
func (lc *Lifecycle) ContainerAwaitRestart(id string, run object.Status, isAutomatic bool) error {
	c, err := lc.containers.Find(id)
	if err != nil {
		return err
	}
	c.Op.Lock()
	defer c.Op.Unlock()

	st := c.Status()
	switch {
	case c.Removed():
		return apierror.NoSuchContainer(id)
	case st.State != mobycontainer.StateExited, c.Removing(), isAutomatic && st.StoppedByUser:
		return apierror.Conflict("container %.12s has been changed meanwhile", id)
	}

	c.Update(func(s *state.Status) {
		s.State = mobycontainer.StateRestarting
		s.AnnouncedRun = &run
		s.StoppedByUser = false
		s.RestartCount++
		if !isAutomatic {
			s.RestartCount = 0
		}
	})
	return nil
}

// ContainerAnnouncedRun returns the run that [Lifecycle.ContainerAwaitRestart] was last given for a container, or nil.
func (lc *Lifecycle) ContainerAnnouncedRun(id string) *object.Status {
	c, err := lc.containers.Find(id)
	if err != nil {
		return nil
	}
	return c.Status().AnnouncedRun
}

// ContainerRestartOn is [Lifecycle.ContainerStartOn] after [Lifecycle.ContainerAwaitRestart]. It does nothing if a stop has
// cancelled that restart.
func (lc *Lifecycle) ContainerRestartOn(ctx context.Context, id string, terms volume.MountRequirements) error {
	c, err := lc.containers.Find(id)
	if err != nil {
		return err
	}
	c.Op.Lock()
	defer c.Op.Unlock()

	if c.Removed() || c.Status().State != mobycontainer.StateRestarting {
		return nil
	}
	_, err = lc.start(ctx, c, terms)
	if err != nil && !isReasonToWait(err) && ctx.Err() == nil {
		lc.startFailed(c, err)
	}
	return err
}

// RemoveEndedReplicas removes containers if all of them are services' replicas that do not run. Otherwise it does nothing.
func (lc *Lifecycle) RemoveEndedReplicas(ctx context.Context, ids []string) error {
	for _, id := range ids {
		c, err := lc.containers.Find(id)
		if err != nil {
			continue // it has been removed meanwhile
		}
		if status := c.Status(); !isReplica(c) || status.Active() {
			return nil
		}
	}

	const force, withVolumes = false, false
	for _, id := range ids {
		if err := lc.ContainerRemove(ctx, id, force, withVolumes); err != nil && !errdefs.IsNotFound(err) {
			return err
		}
	}
	return nil
}
