package engine

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
)

// Halt stops all containers in parallel because the host is shutting down, each with its own signal and timeout.
// Their restart policies bring them back with the next daemon. Nothing starts afterwards; the API must be closed already.
func (e *Engine) Halt(ctx context.Context) error {
	e.halting.Store(true)

	var g errgroup.Group
	for _, c := range e.cfg.Containers.All() {
		g.Go(func() error {
			c.Op.Lock() // wait for a start in progress
			running := c.Status().Running()
			c.Op.Unlock()

			if !running {
				return nil
			}
			if err := e.stop(ctx, c, "", nil); err != nil {
				return fmt.Errorf("end container %s: %w", c.ID[:12], err)
			}
			return nil
		})
	}
	return g.Wait()
}

// stoppedByUser disables a container's restart policy, unless the host is shutting down.
func (e *Engine) stoppedByUser(c *inventory.Container) {
	if e.halting.Load() {
		c.Update(func(s *state.Status) { s.Interrupted = true })
	} else {
		c.Update(func(s *state.Status) { s.ManuallyStopped = true })
	}
}

// ContainerEnd reports whether a container's last run was told to stop, and whether the host went down under it.
func (e *Engine) ContainerEnd(id string) (stopped, interrupted bool) {
	c, err := e.cfg.Containers.Find(id)
	if err != nil {
		return false, false
	}
	st := c.Status()
	return st.ManuallyStopped, st.Interrupted
}

// parallelStops bounds how many containers StopAll stops at once.
const parallelStops = 32

// StopAll stops containers in parallel, since each may take its whole timeout. A failure does not stop the others.
func (e *Engine) StopAll(ctx context.Context, containers []*inventory.Container) error {
	errs := make([]error, len(containers))
	var g errgroup.Group
	g.SetLimit(parallelStops)
	for i, c := range containers {
		g.Go(func() error {
			errs[i] = e.stop(ctx, c, "", nil)
			return nil
		})
	}
	_ = g.Wait() // errs has every error, not just the first
	return errors.Join(errs...)
}
