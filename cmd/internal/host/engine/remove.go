package engine

import (
	"context"
	"fmt"
	"os"

	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
	"github.com/minictl/minictl/runtime/container"
)

// ContainerRemove removes a container, and its anonymous volumes if asked to. On return its name and addresses are free.
func (lc *Lifecycle) ContainerRemove(ctx context.Context, ref string, force, volumes bool) error {
	c, err := lc.containers.Find(ref)
	if err != nil {
		return err
	}
	defer c.BeginRemoval()()

	if st := c.Status(); st.Active() {
		if !force {
			return apierror.Conflict("cannot remove container %q: container is %s: stop the container before removing or force remove",
				"/"+c.Spec().Name, st.State)
		}
		if _, err := lc.cancelRestart(c); err != nil {
			return err
		}
		if c.Status().Running() {
			if err := lc.kill(ctx, c); err != nil {
				return err
			}
		}
	}

	if err := c.AwaitOp(stepTimeout); err != nil {
		return err
	}
	defer c.Op.Unlock()

	if c.Removed() {
		return nil // --rm was faster
	}
	if c.Status().Active() {
		return apierror.Conflict("cannot remove container %q: it has been started meanwhile", "/"+c.Spec().Name)
	}

	lc.logs.archiveLog(ctx, c)
	c.Edit(func(s *state.Status) { s.RemoveVolumes = volumes })
	return lc.remove(ctx, c)
}

// spent reports whether a --rm container has had its only run.
func spent(spec *container.Spec, st *state.Status) bool {
	return spec.HostConfig.AutoRemove && st.State == mobycontainer.StateExited
}

// requestsAddress reports whether a container has a static address.
func requestsAddress(spec *container.Spec) bool {
	for _, set := range spec.Networks {
		if len(container.StaticAddresses(set)) > 0 {
			return true
		}
	}
	return false
}

// remove removes a container that is not running. c.Op must be held.
func (lc *Lifecycle) remove(ctx context.Context, c *inventory.Container) error {
	ctx, cancel := context.WithTimeout(ctx, clearTimeout)
	defer cancel()

	if err := lc.erase(ctx, c); err != nil {
		err = fmt.Errorf("remove container %s: %w", c.ID[:12], err)
		c.RemovalFailed(err)
		return err
	}

	lc.containers.Remove(c)
	publishEvent(lc.events, c, events.ActionDestroy)
	c.MarkRemoved()
	return nil
}

// erase deletes all that is stored of a container.
func (lc *Lifecycle) erase(ctx context.Context, c *inventory.Container) error {
	if err := failpoint.Step("remove"); err != nil {
		return err
	}

	// The mark lets the next daemon finish the removal. An exited --rm container needs none.
	if spec, st := c.Spec(), c.Status(); !spent(&spec, &st) {
		c.Update(func(s *state.Status) { s.State = mobycontainer.StateRemoving })
	}

	failpoint.Reach("remove-marked")
	if err := lc.runtime.Remove(ctx, c.ID); err != nil {
		c.Update(func(s *state.Status) { s.State = mobycontainer.StateDead })
		return err
	}

	failpoint.Reach("remove-snapshot")
	if err := os.RemoveAll(lc.containers.Dir(c.ID)); err != nil {
		return err
	}

	failpoint.Reach("remove-folder")
	spec, st := c.Spec(), c.Status()
	st.RemoveVolumes = st.RemoveVolumes || spec.HostConfig.AutoRemove
	lc.volumes.Lifecycle.Drop(&spec, st.Status)
	failpoint.Reach("remove-volumes")
	// The record of a spent container may outlive a crash, unless the next daemon would give up its static addresses a second time.
	if spent(&spec, &st) && !requestsAddress(&spec) {
		lc.state.DropContainer(c.ID)
	} else if err := lc.state.Delete(state.Containers, c.ID); err != nil {
		return err
	}

	failpoint.Reach("remove-state")
	lc.leases.DropRequests(ctx, &spec)
	return nil
}
