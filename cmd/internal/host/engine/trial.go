package engine

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	mobycontainer "github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/network/discovery"
	"github.com/minictl/minictl/cmd/internal/host/network/endpoints"
	"github.com/minictl/minictl/cmd/internal/host/state/inventory"
	"github.com/minictl/minictl/cmd/internal/pkg/background"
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

// TrialRunner tests whether containers start on this host.
type TrialRunner struct {
	log        *slog.Logger
	background *background.Group
	containers *inventory.Inventory
	names      *discovery.Names
	endpoints  *endpoints.Endpoints
	runtime    Runtime

	tasks   *taskBuilder
	creator *Creator

	mu    sync.Mutex // guards trial
	trial *trial     // nil unless one is under way
}

func newTrialRunner(cfg Config, tasks *taskBuilder, creator *Creator) *TrialRunner {
	return &TrialRunner{
		log:        cfg.Log,
		background: cfg.Background,
		containers: cfg.Containers,
		names:      cfg.Names,
		endpoints:  cfg.Endpoints,
		runtime:    cfg.Runtime,
		tasks:      tasks,
		creator:    creator,
	}
}

// RunTrialContainer finds out whether containers start on this host. It runs the init as a container with the daemon's defaults,
// on the default bridge, and removes it.
//
// The container is not in the inventory, so no list or event shows it, and after a crash the next daemon sweeps it up. A caller
// that leaves does not interrupt it. Concurrent callers share one container, so none pile up behind a runtime that hangs.
func (tr *TrialRunner) RunTrialContainer(ctx context.Context) error {
	t := tr.currentTrial()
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
func (tr *TrialRunner) currentTrial() *trial {
	tr.mu.Lock()
	defer tr.mu.Unlock()

	if tr.trial == nil {
		tr.trial = &trial{removed: make(chan struct{})}
		go tr.completeTrial(tr.trial) // not in Background, whose Stop would wait for a runtime that hangs
	}
	return tr.trial
}

func (tr *TrialRunner) completeTrial(t *trial) {
	ctx, cancel := context.WithTimeoutCause(tr.background.Context(), trialTimeout, errTrialTimeout)
	defer cancel()

	r := &run{}
	err := tr.createTrial(ctx, r)
	if err == nil {
		err = tr.runTrial(ctx, r)
	}
	t.result.Store(&err)
	r.undo.Run(ctx)

	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.trial = nil
	close(t.removed)
}

// createTrial makes the trial container's spec, directory and empty root.
func (tr *TrialRunner) createTrial(ctx context.Context, r *run) error {
	request := mobycontainer.CreateRequest{
		Config:     &mobycontainer.Config{Cmd: []string{oci.InitPath, reaper.CheckFlag}},
		HostConfig: &mobycontainer.HostConfig{Init: new(true)},
	}
	spec, _, err := tr.creator.newSpec("minictl-doctor", api.CreateOptions{}, request, image.Image{})
	if err != nil {
		return err
	}

	if err := pickOCI(spec.HostConfig, tr.runtime.OCIRuntimes(ctx)); err != nil {
		return err
	}
	r.spec = *spec

	dir := tr.containers.Dir(spec.ID)
	r.undo.Add(func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), clearTimeout) // the task may have used up the time
		defer cancel()
		if err := errors.Join(tr.runtime.Remove(ctx, spec.ID), os.RemoveAll(dir)); err != nil {
			tr.log.Error("remove the trial container", "container", spec.ID, "err", err)
		}
	})
	if err := os.MkdirAll(dir, 0o710); err != nil {
		return fmt.Errorf("make container's directory: %w", err)
	}
	return tr.runtime.CreateEmpty(ctx, spec.ID)
}

// runTrial starts the trial container, and waits for its exit.
func (tr *TrialRunner) runTrial(ctx context.Context, r *run) error {
	network, err := tr.endpoints.AttachUnlisted(ctx, &r.spec, &r.undo)
	if err != nil {
		return err
	}
	if err := tr.names.WriteFiles(&r.spec, network.Endpoints); err != nil {
		return err
	}
	if err := tr.tasks.makeTask(ctx, r, network.SandboxPath); err != nil {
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
