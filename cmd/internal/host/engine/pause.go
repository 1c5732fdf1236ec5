package engine

import (
	"context"
	"fmt"

	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/ctrd"
)

// ContainerPause freezes all processes of a container.
func (lc *Lifecycle) ContainerPause(ctx context.Context, ref string) error {
	c, err := lc.containers.Find(ref)
	if err != nil {
		return err
	}

	c.Op.Lock()
	defer c.Op.Unlock()

	task, err := c.LiveTask(ref)
	if err != nil {
		return err
	}

	if c.Status().State == mobycontainer.StatePaused {
		return apierror.Conflict("container %s is already paused", ref)
	}

	pauseMonitor(c)
	if err := task.Pause(ctx); err != nil {
		lc.health.monitorHealth(c, task, false)
		return fmt.Errorf("cannot pause container %s: %w", ref, err)
	}

	c.Update(func(s *state.Status) { s.State = mobycontainer.StatePaused })
	publishEvent(lc.events, c, events.ActionPause)
	return nil
}

// pauseMonitor ends the health check, whose probes would freeze too. Docker calls a paused container unhealthy. A replica keeps its
// health instead, because an unhealthy one is stopped.
func pauseMonitor(c *inventory.Container) {
	if spec := c.Spec(); object.IsTaskContainer(spec.Name, spec.Config.Labels) {
		c.Monitor.Stop()
		return
	}
	stopMonitor(c)
}

// ContainerUnpause resumes a paused container.
func (lc *Lifecycle) ContainerUnpause(ctx context.Context, ref string) error {
	c, err := lc.containers.Find(ref)
	if err != nil {
		return err
	}

	c.Op.Lock()
	defer c.Op.Unlock()

	task, err := c.LiveTask(ref)
	if err != nil {
		return err
	}

	if c.Status().State != mobycontainer.StatePaused {
		return apierror.Conflict("container %s is not paused", ref)
	}
	if err := task.Resume(ctx); err != nil {
		return fmt.Errorf("cannot unpause container %s: %w", ref, err)
	}

	lc.unpaused(c, task)
	return nil
}

// unpaused records that a container is running again.
func (lc *Lifecycle) unpaused(c *inventory.Container, task *ctrd.Task) {
	c.Update(func(s *state.Status) { s.State = mobycontainer.StateRunning })
	lc.health.monitorHealth(c, task, false)
	publishEvent(lc.events, c, events.ActionUnPause)
}

// thaw resumes a paused container, which cannot act on its stop signal otherwise.
func (lc *Lifecycle) thaw(ctx context.Context, c *inventory.Container, task *ctrd.Task) {
	if c.Status().State != mobycontainer.StatePaused {
		return
	}
	if err := task.Resume(ctx); err != nil {
		lc.log.Debug("unpause a container that is being stopped", "container", c.ID, "err", err)
	}

	var paused bool
	c.Edit(func(s *state.Status) {
		if paused = s.State == mobycontainer.StatePaused; paused {
			s.State = mobycontainer.StateRunning
		}
	})
	if paused {
		publishEvent(lc.events, c, events.ActionUnPause)
	}
}
