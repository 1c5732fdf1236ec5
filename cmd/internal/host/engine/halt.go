package engine

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
)

const (
	// longestHalt replaces a stop timeout of for ever in a halt.
	longestHalt = 10 * time.Minute
	// haltStep is how long a halt waits for a step in progress, such as a start.
	haltStep = 15 * time.Second
)

// Halt stops all containers in parallel because the host is shutting down, each with its own signal and timeout. In a hurry none gets
// more than the default timeout. Their restart policies bring them back with the next daemon. The API must be closed already.
func (lc *Lifecycle) Halt(ctx context.Context, hurry bool) error {
	lc.halting.Store(true)

	all := lc.containers.All()
	errs := make([]error, len(all))
	var wg sync.WaitGroup
	for i, c := range all {
		wait := haltWait(c)
		if hurry {
			wait = min(wait, stopTimeout)
		}
		wg.Go(func() {
			if c.AwaitOp(haltStep) == nil {
				c.Op.Unlock()
			}
			if !c.Status().Running() {
				return
			}
			if err := lc.stop(ctx, c, "", new(int(wait/time.Second))); err != nil {
				errs[i] = fmt.Errorf("end container %s: %w", c.Spec().Name, err)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

func haltWait(c *inventory.Container) time.Duration {
	if wait := stopWait(c); wait >= 0 {
		return wait
	}
	return longestHalt
}

// HaltTime returns the longest stop timeout that Halt may wait for.
func (lc *Lifecycle) HaltTime() (longest time.Duration) {
	for _, c := range lc.containers.All() {
		if c.Status().Active() {
			longest = max(longest, haltWait(c))
		}
	}
	return longest
}

// disableRestart disables a container's restart policy, unless the host is shutting down.
func (lc *Lifecycle) disableRestart(c *inventory.Container) {
	if lc.halting.Load() {
		c.Edit(func(s *state.Status) { s.Interrupted = true })
		lc.background.Go(c.Checkpoint) // the signal must not wait for a data root that hangs
	} else if _, err := c.TaskToSignal(); err == nil { // else it runs on
		c.Update(func(s *state.Status) { s.ManuallyStopped = true })
	}
}

// ContainerEnd reports whether a container's last run was told to stop, and whether the host went down under it.
func (lc *Lifecycle) ContainerEnd(id string) (stopped, interrupted bool) {
	c, err := lc.containers.Find(id)
	if err != nil {
		return false, false
	}
	st := c.Status()
	return st.ManuallyStopped, st.Interrupted
}

// parallelStops bounds how many containers StopAll stops at once.
const parallelStops = 32

// StopAll stops containers in parallel, since each may take its whole timeout. A failure does not stop the others.
func (lc *Lifecycle) StopAll(ctx context.Context, containers []*inventory.Container) error {
	errs := make([]error, len(containers))
	var g errgroup.Group
	g.SetLimit(parallelStops)
	for i, c := range containers {
		g.Go(func() error {
			errs[i] = lc.stop(ctx, c, "", nil)
			return nil
		})
	}
	_ = g.Wait() // errs has every error, not just the first
	return errors.Join(errs...)
}
