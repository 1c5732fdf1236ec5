package docker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/adoption"
	"github.com/minictl/minictl/runtime/wait"
)

const (
	pollInterval = 100 * time.Millisecond
	// startRetryTime is how long a start is repeated, because minictl closes a removed service's ports in the background.
	startRetryTime = 15 * time.Second
	// healthTimeout is how long a container's dependents wait for it to become healthy. Then they start all the same.
	healthTimeout = 2 * time.Minute
)

// DisableRestarts takes the restart policy from a move's containers.
func (e *Engine) DisableRestarts(ctx context.Context, move *adoption.Move) error {
	for _, c := range move.Containers {
		if err := e.setRestart(ctx, c, container.RestartPolicy{Name: container.RestartPolicyDisabled}); err != nil {
			return err
		}
	}
	return nil
}

func (e *Engine) setRestart(ctx context.Context, c adoption.Container, policy container.RestartPolicy) error {
	_, err := e.client.ContainerUpdate(ctx, c.ID, client.ContainerUpdateOptions{RestartPolicy: &policy})
	return wrap("set the restart policy of Docker's container "+c.Name, err)
}

// Stop stops a move's containers, dependents first, and notes in the move when each was last started.
func (e *Engine) Stop(ctx context.Context, move *adoption.Move) error {
	return inOrder(move.Containers, isDependedOnBy, func(c *adoption.Container) error {
		if _, err := e.client.ContainerStop(ctx, c.ID, client.ContainerStopOptions{}); err != nil {
			return wrap("stop Docker's container "+c.Name, err)
		}
		found, err := e.client.ContainerInspect(ctx, c.ID, client.ContainerInspectOptions{})
		if err != nil {
			return wrap("inspect Docker's container "+c.Name, err)
		}
		c.StartedAt = found.Container.State.StartedAt
		return nil
	})
}

// CheckStopped returns an error if Docker runs a container of a move's projects, or one that can write to its volumes.
func (e *Engine) CheckStopped(ctx context.Context, move *adoption.Move) error {
	running, err := e.listContainers(ctx, false)
	if err != nil {
		return err
	}

	writesVolume := func(m container.MountPoint) bool {
		return m.RW && slices.ContainsFunc(move.Volumes, func(v adoption.Volume) bool { return v.DockerName == m.Name })
	}
	for _, c := range running {
		// A container inherits the project's label from an image that compose has built.
		isOfProject := c.Labels[api.LabelComposeHash] != "" && slices.Contains(move.Projects, c.Labels[api.LabelComposeProject])
		if isOfProject || slices.ContainsFunc(c.Mounts, writesVolume) {
			return fmt.Errorf("something has started Docker's container %.12s meanwhile: disable the cron job, unit or updater that does so", c.ID)
		}
	}
	return nil
}

// Start gives a move's containers their restart policy back, and starts those that ran, dependencies first. It passes over a
// container that compose has replaced.
func (e *Engine) Start(ctx context.Context, move *adoption.Move) error {
	return inOrder(move.Containers, dependsOn, func(c *adoption.Container) error {
		policy := container.RestartPolicy{Name: container.RestartPolicyMode(c.Restart), MaximumRetryCount: c.MaxRetries}
		err := e.setRestart(ctx, *c, policy)
		if errdefs.IsNotFound(err) {
			return nil
		}
		if err != nil || !(c.Runs || c.Restarting) {
			return err
		}
		if err := e.start(ctx, *c); err != nil {
			return err
		}

		awaitsHealth := func(other adoption.Container) bool {
			return other.Runs && other.Project == c.Project && other.DependsOn[c.Service] == string(api.ConditionHealthy)
		}
		if slices.ContainsFunc(move.Containers, awaitsHealth) {
			e.awaitHealth(ctx, *c)
		}
		return nil
	})
}

func (e *Engine) start(ctx context.Context, c adoption.Container) error {
	for deadline := time.Now().Add(startRetryTime); ; {
		_, err := e.client.ContainerStart(ctx, c.ID, client.ContainerStartOptions{})
		if err == nil || time.Now().After(deadline) || !wait.Sleep(ctx, pollInterval) {
			return wrap("start Docker's container "+c.Name, err)
		}
	}
}

// awaitHealth returns once a container's health check has a result, or there will be none.
func (e *Engine) awaitHealth(ctx context.Context, c adoption.Container) {
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()

	for wait.Sleep(ctx, pollInterval) {
		found, err := e.client.ContainerInspect(ctx, c.ID, client.ContainerInspectOptions{})
		if err != nil {
			return
		}
		if state := found.Container.State; !state.Running || state.Health == nil || state.Health.Status != container.Starting {
			return
		}
	}
}

func dependsOn(c, other *adoption.Container) bool {
	_, depends := c.DependsOn[other.Service]
	return depends && c.Project == other.Project
}

func isDependedOnBy(c, other *adoption.Container) bool { return dependsOn(other, c) }

// inOrder calls do for all containers, each as soon as the calls for those that it waits for have returned. An error stops no other
// call, so that as much as possible serves again.
func inOrder(containers []adoption.Container, waitsFor func(c, other *adoption.Container) bool, do func(*adoption.Container) error) error {
	done := make([]chan struct{}, len(containers))
	errs := make([]error, len(containers))
	var calls sync.WaitGroup

	// A container waits only for those that were scheduled before it. Labels from different versions of the files may form a cycle.
	var schedule func(i int, path []int)
	schedule = func(i int, path []int) {
		if done[i] != nil || slices.Contains(path, i) {
			return
		}
		var before []chan struct{}
		for j := range containers {
			if !waitsFor(&containers[i], &containers[j]) {
				continue
			}
			schedule(j, append(slices.Clip(path), i))
			if done[j] != nil {
				before = append(before, done[j])
			}
		}

		finished := make(chan struct{})
		done[i] = finished
		calls.Go(func() {
			defer close(finished)
			for _, other := range before {
				<-other
			}
			errs[i] = do(&containers[i])
		})
	}
	for i := range containers {
		schedule(i, nil)
	}

	calls.Wait()
	return errors.Join(errs...)
}
