package engine

import (
	"context"
	"slices"
	"time"

	mobycontainer "github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/volume"
)

// shouldRestart reports whether the restart policy wants another run, and if so advances the back-off. c.Op must be held.
// Exits found while the daemon starts are left to StartAtBoot.
func (lc *Lifecycle) shouldRestart(c *inventory.Container, end *state.Status) bool {
	select {
	case <-lc.restored:
	default:
		return false
	}
	if lc.halting.Load() || !container.ShouldRestart(c.Spec().HostConfig.RestartPolicy, &end.Status) {
		return false
	}
	c.Backoff.Next(end.FinishedAt.Sub(end.StartedAt).Abs())
	return true
}

// restartLater starts a container once its back-off is over, and then closes the returned channel. c.Op need not be held.
func (lc *Lifecycle) restartLater(c *inventory.Container) <-chan struct{} {
	tried := make(chan struct{})
	next := c.Backoff.Arm(lc.background.Context())
	lc.background.Go(func() {
		defer close(tried)

		if !next.Wait(lc.restored) {
			return
		}
		c.Op.Lock()
		defer c.Op.Unlock()
		// The restart may have been cancelled while waiting for the lock.
		isWanted := !next.Cancelled() && !lc.halting.Load() && !c.Removed()
		if isWanted && c.Status().State == mobycontainer.StateRestarting {
			lc.startAgain(context.WithoutCancel(lc.background.Context()), c)
		}
	})
	return tried
}

// startAgain is an automatic restart. c.Op must be held.
// Docker gives up if it fails. Here that counts as a failed run, so a host that boots before its cluster's leader keeps trying.
func (lc *Lifecycle) startAgain(ctx context.Context, c *inventory.Container) {
	_, err := lc.start(ctx, c, volume.MountRequirements{})
	if err == nil {
		return
	}

	lc.log.Error("start a container again", "container", c.ID, "err", err)
	lc.startFailed(c, err)
	now := time.Now().UTC()
	end := c.Status()
	end.StartedAt, end.FinishedAt = now, now // it lasted no time at all
	if !lc.shouldRestart(c, &end) {
		c.Update(func(s *state.Status) { s.State = mobycontainer.StateExited })
		return
	}

	c.Update(func(s *state.Status) { s.RestartCount++ })
	lc.restartLater(c)
}

// cancelRestart cancels a pending restart because the user stops the container, and reports whether there was one.
func (lc *Lifecycle) cancelRestart(c *inventory.Container) (bool, error) {
	if lc.halting.Load() {
		return false, nil // the next daemon starts it
	}
	if err := c.AwaitOp(stepTimeout); err != nil {
		return false, err
	}
	defer c.Op.Unlock()

	if c.Removed() || c.Status().State != mobycontainer.StateRestarting {
		return false, nil
	}
	c.Backoff.Cancel()
	c.Update(func(s *state.Status) { s.State, s.ManuallyStopped = mobycontainer.StateExited, true })
	c.Exited()
	return true, nil
}

// StartAtBoot enables restart policies, and starts the containers that they want running.
// It follows [Restorer.Restore].
func (lc *Lifecycle) StartAtBoot() {
	close(lc.restored)
	if lc.halting.Load() {
		return
	}
	for _, c := range slices.Backward(lc.containers.All()) { // the oldest first: others may join its network
		lc.startAtBoot(c)
	}
}

func (lc *Lifecycle) startAtBoot(c *inventory.Container) {
	c.Op.Lock() // an exit noticed right now is handled before or after, not in between
	defer c.Op.Unlock()
	st := c.Status()
	waits := st.State == mobycontainer.StateRestarting
	if waits && isReplica(c) {
		return // only the agent knows whether the replica has been replaced meanwhile
	}
	if !waits && (st.State != mobycontainer.StateExited || !container.StartsAtBoot(c.Spec().HostConfig.RestartPolicy, &st.Status)) {
		return
	}
	c.Update(func(s *state.Status) {
		s.State = mobycontainer.StateRestarting
		if !waits {
			s.RestartCount = 0 // as after a user's start
		}
	})
	lc.booting = append(lc.booting, lc.restartLater(c))
}

// bootWait bounds AwaitBoot: a start may wait for a cluster that can only be repaired through the API.
const bootWait = 5 * time.Second

// AwaitBoot waits until StartAtBoot's containers have had their first try, so that a boot script finds them running.
func (lc *Lifecycle) AwaitBoot(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, bootWait)
	defer cancel()

	for _, tried := range lc.booting {
		select {
		case <-tried:
		case <-ctx.Done():
		}
	}
}
