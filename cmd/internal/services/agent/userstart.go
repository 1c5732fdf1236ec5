package agent

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/replica"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/runtime/wait"
)

// userStartTimeout is how long a user's start waits for the container's process.
const userStartTimeout = time.Minute

// StartContainer starts the container of a task for a user, and returns once it has a process. The task's runner does the work,
// so that the start is like any other: with the task's secrets, on its own volumes, and never beside a successor.
func (a *Agent) StartContainer(ctx context.Context, containerID string) (isHandled bool, err error) {
	before, err := a.cfg.Containers.ContainerInspect(ctx, containerID, false)
	if err != nil {
		return true, err
	}
	dockerID := before.Config.Labels[object.LabelTaskID]
	r, t := a.runnerOf(dockerID)
	if r == nil {
		return false, nil
	}
	if err := a.checkStart(ctx, r, t, dockerID); err != nil {
		return true, err
	}

	r.requestStart()
	for deadline := time.Now().Add(userStartTimeout); wait.Sleep(ctx, commandPause); {
		if isOver, err := a.checkStarted(ctx, t, before); isOver {
			return true, err
		}
		if time.Now().After(deadline) {
			return true, fmt.Errorf("the container has not started within %s, and starts as soon as it can: see minictl service ps --no-trunc %s: %w",
				userStartTimeout, t.Name, errdefs.ErrUnavailable)
		}
	}
	return true, ctx.Err()
}

// checkStarted reports whether a replica has started, or has failed to, since its task and its container were as given. The replica
// starts in a new container if its spec or its host has changed since the stop.
func (a *Agent) checkStarted(ctx context.Context, t *object.Task, before container.InspectResponse) (isOver bool, err error) {
	now := a.task(t.ID)
	if successor := a.successorOf(cmp.Or(now, t)); successor != nil {
		hasProcess := successor.Status.PID != 0 || successor.State() == swarm.TaskStateRunning
		if hasProcess {
			return true, nil
		}
		return checkExits(successor, successor.Run)
	}

	c, err := a.cfg.Containers.ContainerInspect(ctx, before.ID, false)
	switch {
	case err != nil || c.State.StartedAt != before.State.StartedAt:
		return true, err
	case now == nil:
		return true, apierror.Conflict("the replica has been removed meanwhile: see minictl service ps %s", t.Name)
	case now.DockerID() != t.DockerID():
		return true, replacedError(t)
	}

	hasExited, err := checkExits(now, t.Status.Run+1)
	if !hasExited && a.hasEndedForGood(now) {
		return true, endedError(t)
	}
	return hasExited, err
}

// checkExits reports whether a task has had an exit since a run. It returns an error if the container has not even started.
func checkExits(t *object.Task, since int) (hasExited bool, err error) {
	exits := t.Life().ExitsSince(since)
	if len(exits) == 0 {
		return false, nil
	}
	if exit := exits[0]; exit.Cause == replica.StartFailed || exit.Cause == replica.Rejected {
		return true, apierror.Conflict("%s", cmp.Or(exit.Err(), "the container has not started: see minictl service ps --no-trunc "+t.Name))
	}
	return true, nil
}

// runnerOf returns the runner and the stored record of the task that has, or has had, a DockerID. The runner is nil if this host runs no
// such task.
func (a *Agent) runnerOf(dockerID string) (*runner, *object.Task) {
	a.mu.Lock()
	defer a.mu.Unlock()

	shown := a.view.DockerTask(dockerID)
	if shown == nil {
		return nil, nil
	}
	return a.runners[shown.ID], a.view.Tasks[shown.ID]
}

// task returns the stored record of a task, or nil.
func (a *Agent) task(id string) *object.Task {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.view.Tasks[id]
}

// checkStart says why a task's container with a DockerID cannot be started.
func (a *Agent) checkStart(ctx context.Context, r *runner, t *object.Task, dockerID string) error {
	if t.DockerID() != dockerID || a.successorOf(t) != nil {
		return replacedError(t)
	}
	service, err := a.service(ctx, t.Service)
	switch {
	case err != nil:
		return err
	case service == nil:
		return apierror.Conflict("cannot start the container: service %s has been removed", t.Name)
	case service.Stopped && (!volumebinding.Single(&service.Spec) || !t.Rules().KeepsContainer):
		stack := service.Spec.Labels[api.LabelStack]
		return apierror.Conflict("cannot start one replica of the stopped service %s: start all with minictl compose -p %s start %s",
			t.Name, stack, strings.TrimPrefix(t.Name, stack+"_"))
	case a.hasEndedForGood(t):
		return endedError(t)
	case a.isBarredByRemoval(t):
		return apierror.Conflict("cannot start the container: this host was removed from the cluster; see minictl cluster status")
	case t.Ended() && !r.leaderResponds(ctx):
		return fmt.Errorf("cannot start the container without the cluster's leader, who may have replaced it: see minictl cluster status: %w",
			errdefs.ErrUnavailable)
	}
	return nil
}

// hasEndedForGood reports whether a task has ended, and its rules give it no further run. Without a leader, only this host knows of the end.
func (a *Agent) hasEndedForGood(t *object.Task) bool {
	hasEnded := t.Ended() || api.IsFinalState(a.reporter.latest(t.ID).State)
	return hasEnded && !t.Rules().KeepsContainer
}

func replacedError(t *object.Task) error {
	return apierror.Conflict("cannot start the container: a new one has taken its place in service %[1]s; see minictl service ps %[1]s",
		t.Name)
}

func endedError(t *object.Task) error {
	command := "update --force"
	if t.Scheduled() {
		command = "trigger"
	}
	return apierror.Conflict("cannot start the container: its task has ended; to get a new one, run minictl service %s %s", command, t.Name)
}

// successorOf returns the latest task that has been given a host in place of t, which is no longer meant to run. It may be nil.
func (a *Agent) successorOf(t *object.Task) (successor *object.Task) {
	a.mu.Lock()
	defer a.mu.Unlock()

	for _, other := range a.view.Tasks {
		isLater := other.ID != t.ID && other.SameReplica(t) && object.Older(cmp.Or(successor, t), other) < 0
		if !t.Wanted() && isLater && other.Node != "" {
			successor = other
		}
	}
	return successor
}

// requestStart asks the runner to start the container.
func (r *runner) requestStart() {
	r.mu.Lock()
	r.startRequested = true
	r.mu.Unlock()
	r.wake()
}

func (r *runner) isStartRequested() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.startRequested
}

// takeStartRequest reports whether there is such a request, and clears it.
func (r *runner) takeStartRequest() (isRequested bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	isRequested, r.startRequested = r.startRequested, false
	return isRequested
}

// requestRun asks the leader to let a task that has ended run again. The status carries the request, because a worker may write
// nothing else.
func (r *runner) requestRun(ctx context.Context, t *object.Task) {
	if service, err := r.a.service(ctx, t.Service); err == nil && service != nil {
		r.reported.StartRequested = service.Version
		r.a.reporter.put(r.id, r.reported)
	}
}
