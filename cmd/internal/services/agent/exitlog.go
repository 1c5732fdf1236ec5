package agent

import (
	"context"
	"slices"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/replica"
)

// ExitLog keeps the exits of this host's replicas that nobody has asked for.
type ExitLog interface {
	// Add ignores an exit that it already has.
	Add(ctx context.Context, exit api.ReplicaExit) error
	List(req api.ExitsRequest) []api.ReplicaExit
	Prune(removedStacks []string) error
}

// logExit adds the exit of the task's container to the ExitLog, if nobody has asked for it. It runs before the exit is reported and
// before the next start, so whoever hears of the exit finds its record, and the log still ends with the lines of that run.
func (r *runner) logExit(ctx context.Context, t *object.Task, o observed) {
	if r.a.cfg.ExitLog == nil || !isUnrequestedExit(t, o) {
		return
	}
	ctx = context.WithoutCancel(ctx) // a rollback may end the task at this moment
	c, err := r.a.cfg.Containers.ContainerInspect(ctx, o.id, false)
	if err != nil {
		return // it has just been removed
	}

	exit := api.ReplicaExit{Stack: c.Config.Labels[api.LabelStack], Service: t.Name, Slot: t.Slot, Container: o.id, Code: o.exit}
	exit.Time, _ = time.Parse(time.RFC3339Nano, c.State.FinishedAt) // the engine writes no other format
	exit.Reason = api.PlainTaskError(o.fault.why)
	if o.run().Cause == replica.OutOfMemory {
		exit.Reason = api.TaskOutOfMemory
	}
	if err := r.a.cfg.ExitLog.Add(ctx, exit); err != nil {
		r.a.log.Warn("cannot store a replica's exit", "task", r.id, "container", o.id, "err", err)
	}
}

// isUnrequestedExit reports whether a task's container has crashed, or was stopped by its runner for a fault.
func isUnrequestedExit(t *object.Task, o observed) bool {
	run := o.run()
	switch {
	case t.Status.State != swarm.TaskStateStarting && t.Status.State != swarm.TaskStateRunning: // the exit is that of an earlier run
		return false
	case o.state != container.StateExited, o.stopped && !o.fault.exists():
		return false
	}

	// A program that ends with 0 has done its work, unless it is meant to run all the time.
	rules := t.Rules()
	isServer := rules.IsFailure(run) && rules.Condition == swarm.RestartPolicyConditionAny
	return run.IsError() || isServer && t.Wanted()
}

// pruneExits removes old records, and those of removed stacks, whose logs are gone too.
func (a *Agent) pruneExits(ctx context.Context) {
	if a.cfg.ExitLog == nil {
		return
	}

	var stacks []string
	for _, exit := range a.cfg.ExitLog.List(api.ExitsRequest{}) {
		if exit.Stack != "" && !slices.Contains(stacks, exit.Stack) {
			stacks = append(stacks, exit.Stack)
		}
	}
	if err := a.cfg.ExitLog.Prune(a.removedStacks(ctx, stacks)); err != nil {
		a.log.Error("remove the records of exits", "err", err)
	}
}
