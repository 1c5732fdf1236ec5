package agent

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// prepare pulls the image and creates the container. A task that has run before has both already.
func (r *runner) prepare(ctx context.Context, t *object.Task, o observed) error {
	if o.id == "" {
		if err := r.a.fetch(ctx, t); err != nil {
			return err
		}
	}
	if err := cmp.Or(r.awaitDisks(ctx, t), CheckVolumes(r.a.cfg.Volumes, t)); err != nil {
		return err
	}
	if _, err := r.a.nameHolder(ctx, t); err != nil { // before the predecessor is stopped
		return err
	}
	if o.id != "" {
		r.addAssets(ctx, t)
		r.announceRestart(r.reported, false)
		return nil
	}

	if err := r.create(ctx, t); err != nil {
		return err
	}
	r.addAssets(ctx, t)
	return nil
}

// create writes the task's secrets and configs, and creates its container.
func (r *runner) create(ctx context.Context, t *object.Task) error {
	filled, err := r.a.cfg.Files.Fill(ctx, t)
	if err != nil {
		return err
	}

	var c container.CreateResponse
	req, err := r.a.request(ctx, filled)
	if err == nil {
		c, err = r.a.cfg.Containers.ContainerCreate(ctx, t.ContainerName(), api.CreateOptions{ShownImage: ShownImage(t)}, req)
	}
	if err != nil {
		r.a.removeFiles(t.ID)
		return err
	}
	for _, warning := range c.Warnings {
		r.a.cfg.Log.Warn("created a replica with a warning", "task", t.ID, "service", t.Name, "warning", warning)
	}
	r.container, r.filled = c.ID, true
	return nil
}

// withDefaults gives a task the cluster's log driver, unless it has its own.
func (a *Agent) withDefaults(t *object.Task) *object.Task {
	a.mu.Lock()
	defer a.mu.Unlock()

	out := *t
	out.Spec.LogDriver = cmp.Or(t.Spec.LogDriver, a.view.Settings.Spec.TaskDefaults.LogDriver)
	return &out
}

// start starts the container, once it has its data to itself.
func (r *runner) start(ctx context.Context, t *object.Task, o observed) error {
	if !r.filled { // secrets are in memory, and the container may be from before a reboot
		if _, err := r.a.cfg.Files.Fill(ctx, t); err != nil {
			return err
		}
		r.filled = true
	}

	if err := r.takeName(ctx, t); err != nil {
		return err
	}

	if err := r.connect(ctx, t); err != nil {
		return err
	}

	if err := r.a.updateProjectFiles(ctx, t); err != nil {
		return err
	}

	r.served, r.fault, r.awaited = false, fault{}, time.Time{}
	r.startedAt = time.Now()
	r.healthDeadline = time.Time{}
	r.deadline.stop()
	r.unhealthy = unhealthyState{}
	r.a.cfg.Balancer.List(r.container, t)
	if err := r.startOnStorage(ctx, t, o); err != nil {
		return fmt.Errorf("starting container failed: %w", err)
	}

	// In compose files, peers become healthy by reaching each other, and dependents connect without waiting for a health check.
	if t.Rules().OwnNames {
		if serves, _ := r.a.siblings(t); !serves {
			_, _ = r.a.cfg.Balancer.Serve(ctx, r.container, unrouted(t)) // serve does it again, and reports what fails
		}
	}
	return nil
}
