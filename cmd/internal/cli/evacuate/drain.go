package evacuate

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/wait"
)

// This file takes the replicas off a host that is up. The leader does the work: see api.LabelEvacuated.

const pollInterval = 250 * time.Millisecond

// workload is what runs on the host. It is empty if the host is down.
type workload struct {
	runs       []api.HostedRun
	replicated []string        // the services with other tasks there, by name
	global     []string        // likewise, if they have one task on each host
	isActive   map[string]bool // by service name: it has a task that has not ended, on any host
	// longestGrace is the longest stop grace period that a task on the host has set.
	longestGrace time.Duration
}

func (e *evacuation) loadWorkload(ctx context.Context) (w workload, _ error) {
	if !e.isUp {
		return w, nil
	}
	preview, err := e.cluster.Evacuation(ctx, e.nodeID)
	if err != nil {
		return w, err
	}
	services, err := e.docker.ServiceList(ctx, client.ServiceListOptions{})
	if err != nil {
		return w, err
	}
	tasks, err := e.docker.TaskList(ctx, client.TaskListOptions{})
	if err != nil {
		return w, err
	}

	w = workload{runs: preview.Runs, isActive: map[string]bool{}}
	for _, service := range services.Items {
		for _, task := range tasks.Items {
			if task.ServiceID != service.ID || api.IsFinalState(task.Status.State) {
				continue
			}
			w.isActive[service.Spec.Name] = w.isActive[service.Spec.Name] || api.TaskWanted(task)
			if task.NodeID == e.nodeID {
				w.addTask(service.Spec, task)
			}
		}
	}
	slices.Sort(w.replicated)
	slices.Sort(w.global)
	return w, nil
}

func (w *workload) addTask(service swarm.ServiceSpec, task swarm.Task) {
	if container := task.Spec.ContainerSpec; container != nil && container.StopGracePeriod != nil {
		w.longestGrace = max(w.longestGrace, *container.StopGracePeriod)
	}

	switch {
	case w.hasRun(task.ID), slices.Contains(w.replicated, service.Name), slices.Contains(w.global, service.Name):
	case service.Mode.Global != nil:
		w.global = append(w.global, service.Name)
	default:
		w.replicated = append(w.replicated, service.Name)
	}
}

func (w *workload) hasRun(taskID string) bool {
	return slices.ContainsFunc(w.runs, func(run api.HostedRun) bool { return run.Task == taskID })
}

// runningJobs names the services of the runs.
func (w *workload) runningJobs() (names []string) {
	for _, run := range w.runs {
		names = append(names, run.Service)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// describeRestarts continues the plan's line about a move. A stopped service, or a migration that has completed, does not start.
func (e *evacuation) describeRestarts(g group) string {
	restarted := slices.DeleteFunc(slices.Clone(g.Replicas), func(replica string) bool {
		service, _ := splitReplica(replica)
		return !e.workload.isActive[service] || slices.Contains(e.workload.runningJobs(), service)
	})
	if len(restarted) == 0 {
		return ""
	}
	return ", which restarts " + strings.Join(restarted, ", ")
}

// describeDrain continues the plan's line about the drain with the services that no other line has named.
func (e *evacuation) describeDrain() string {
	moving := slices.DeleteFunc(slices.Clone(e.workload.replicated), func(name string) bool {
		return slices.ContainsFunc(e.groups, func(g group) bool { return slices.Contains(g.services(), name) })
	})

	var effects []string
	if len(moving) > 0 {
		effects = append(effects, "moves "+strings.Join(moving, ", "))
	}
	if len(e.workload.global) > 0 {
		effects = append(effects, "stops its replica of "+strings.Join(e.workload.global, ", "))
	}
	if len(effects) == 0 {
		return ""
	}
	return ", which " + strings.Join(effects, " and ")
}

// awaitRuns waits for the jobs that run on the host now, because they may need a database that is about to move. It does not wait for
// later runs, which may follow without a gap.
func (e *evacuation) awaitRuns(ctx context.Context) error {
	first, err := e.loadWorkload(ctx)
	if err != nil || len(first.runs) == 0 {
		return err
	}

	fmt.Fprintf(e.console.Out, "Waiting for the run of %s\n", strings.Join(first.runningJobs(), ", "))
	for wait.Sleep(ctx, pollInterval) {
		now, err := e.cluster.Evacuation(ctx, e.nodeID)
		if err != nil || !slices.ContainsFunc(now.Runs, func(run api.HostedRun) bool { return first.hasRun(run.Task) }) {
			return err
		}
		if err := e.checkStillUp(ctx); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// drain has the leader move the host's replicas, and returns once all its tasks have ended.
func (e *evacuation) drain(ctx context.Context) error {
	found, err := e.docker.NodeInspect(ctx, e.host, client.NodeInspectOptions{})
	if err != nil {
		return err
	}

	spec := found.Node.Spec
	spec.Availability = swarm.NodeAvailabilityDrain
	spec.Labels = map[string]string{}
	maps.Copy(spec.Labels, found.Node.Spec.Labels)
	spec.Labels[api.LabelEvacuated] = "true"
	if _, err := e.docker.NodeUpdate(ctx, found.Node.ID, client.NodeUpdateOptions{Version: found.Node.Version, Spec: spec}); err != nil {
		return err
	}
	return e.awaitEmpty(ctx)
}

// awaitEmpty waits until the host has no tasks. A job may take any time, and a replica the time to start elsewhere and to stop.
func (e *evacuation) awaitEmpty(ctx context.Context) error {
	var announced string
	lastRun := time.Now()
	for {
		w, err := e.loadWorkload(ctx)
		if err != nil {
			return err
		}
		left := strings.Join(slices.Concat(w.runningJobs(), w.replicated, w.global), ", ")
		if left == "" {
			return nil
		}

		if len(w.runs) > 0 {
			lastRun = time.Now()
		}
		// A task gets one grace period to drain its connections, and another for its process to exit.
		if time.Since(lastRun) > startTimeout+2*w.longestGrace {
			return fmt.Errorf("%s still has replicas of %s. See why: minictl node ps --no-trunc %[1]s", e.host, left)
		}
		if left != announced {
			fmt.Fprintf(e.console.Out, "Waiting for %s to leave %s\n", left, e.host)
			announced = left
		}
		if err := e.checkStillUp(ctx); err != nil {
			return err
		}
		if !wait.Sleep(ctx, pollInterval) {
			return ctx.Err()
		}
	}
}

// checkStillUp ends a wait for the tasks of a host that can no longer report their end.
func (e *evacuation) checkStillUp(ctx context.Context) error {
	found, err := e.docker.NodeInspect(ctx, e.nodeID, client.NodeInspectOptions{})
	if err == nil && found.Node.Status.State != swarm.NodeStateReady {
		return fmt.Errorf("%s has gone down: repeat the command", e.host)
	}
	return err
}
