package engine

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	mobycontainer "github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/image"
	"github.com/minictl/minictl/runtime/oci"
	"github.com/minictl/minictl/runtime/reaper"
)

// trialTimeout bounds the wait for a trial container. It is less than doctor waits for another host.
const trialTimeout = 25 * time.Second

var errTrialTimeout = fmt.Errorf("the container has not run within %s", trialTimeout)

// trial is one run of the trial container.
type trial struct {
	result  atomic.Pointer[error] // set before the removal, which a busy disk may hold up
	removed chan struct{}
}

// RunTrialContainer finds out whether containers start on this host. It runs the init as a container with the daemon's defaults,
// on the default bridge, and removes it.
//
// The container is not in the inventory, so no list or event shows it, and after a crash the next daemon sweeps it up. A caller
// that leaves does not interrupt it. Concurrent callers share one container, so none pile up behind a runtime that hangs.
func (e *Engine) RunTrialContainer(ctx context.Context) error {
	t := e.currentTrial()
	select {
	case <-t.removed:
	case <-time.After(trialTimeout):
	case <-ctx.Done():
		return ctx.Err()
	}

	if result := t.result.Load(); result != nil {
		return *result
	}
	return errTrialTimeout
}

// currentTrial returns the trial that is under way, or starts one.
func (e *Engine) currentTrial() *trial {
	e.mu.Lock()
	defer e.mu.Unlock()

	if e.trial == nil {
		e.trial = &trial{removed: make(chan struct{})}
		go e.completeTrial(e.trial) // not in Background, whose Stop would wait for a runtime that hangs
	}
	return e.trial
}

func (e *Engine) completeTrial(t *trial) {
	ctx, cancel := context.WithTimeoutCause(e.cfg.Background.Context(), trialTimeout, errTrialTimeout)
	defer cancel()

	r := &run{e: e}
	err := r.createTrial(ctx)
	if err == nil {
		err = r.runTrial(ctx)
	}
	t.result.Store(&err)
	r.undo.Run(ctx)

	e.mu.Lock()
	defer e.mu.Unlock()
	e.trial = nil
	close(t.removed)
}

// createTrial makes the trial container's spec, directory and empty root.
func (r *run) createTrial(ctx context.Context) error {
	request := mobycontainer.CreateRequest{
		Config:     &mobycontainer.Config{Cmd: []string{oci.InitPath, reaper.CheckFlag}},
		HostConfig: &mobycontainer.HostConfig{Init: new(true)},
	}
	spec, _, err := r.e.newSpec("minictl-doctor", api.CreateOptions{}, request, image.Image{})
	if err != nil {
		return err
	}

	cfg := &r.e.cfg
	if err := pickOCI(spec.HostConfig, cfg.Runtime.OCIRuntimes(ctx)); err != nil {
		return err
	}
	r.spec = *spec

	dir := cfg.Containers.Dir(spec.ID)
	r.undo.Add(func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), clearTimeout) // the task may have used up the time
		defer cancel()
		if err := errors.Join(cfg.Runtime.Remove(ctx, spec.ID), os.RemoveAll(dir)); err != nil {
			cfg.Log.Error("remove the trial container", "container", spec.ID, "err", err)
		}
	})
	if err := os.MkdirAll(dir, 0o710); err != nil {
		return fmt.Errorf("make container's directory: %w", err)
	}
	return cfg.Runtime.CreateEmpty(ctx, spec.ID)
}

// runTrial starts the trial container, and waits for its exit.
func (r *run) runTrial(ctx context.Context) error {
	network, err := r.e.cfg.Endpoints.AttachUnlisted(ctx, &r.spec, &r.undo)
	if err != nil {
		return err
	}
	if err := r.e.cfg.Names.WriteFiles(&r.spec, network.Endpoints); err != nil {
		return err
	}
	if err := r.makeTask(ctx, network.SandboxPath); err != nil {
		return err
	}
	if err := r.task.Start(ctx); err != nil {
		return err
	}

	select {
	case exit := <-r.task.Wait():
		if exit.Err == nil && exit.Code != 0 {
			return fmt.Errorf("the container's program exited with code %d", exit.Code)
		}
		return exit.Err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
