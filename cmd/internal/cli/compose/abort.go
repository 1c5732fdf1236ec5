package compose

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/runtime/wait"
)

// abortRule says which exit of a replica ends compose up, and whose exit code the command then has.
type abortRule struct {
	onExit    bool   // --abort-on-container-exit
	onFailure bool   // --abort-on-container-failure
	codeFrom  string // --exit-code-from
}

func (a abortRule) isSet() bool { return a != abortRule{} }

// isTriggeredBy reports whether the exit of a replica ends the command.
func (a abortRule) isTriggeredBy(exited replica) bool {
	if exited.resultCode() != 0 {
		return true
	}
	// A job such as a migration has to complete before the tests can run.
	isPreparation := a.codeFrom != "" && exited.service.name != a.codeFrom && api.IsJob(exited.service.Service.Spec)
	isHook := exited.service.Service.Spec.Labels[api.LabelPreStartOf] != ""
	return !a.onFailure && !isPreparation && !isHook
}

// resultCode is the exit code of a replica that has ended. It is not 0 if the replica could not start, or was lost.
func (r replica) resultCode() int {
	state := r.task.Status.State
	if r.id() != "" && (state == swarm.TaskStateComplete || state == swarm.TaskStateShutdown) {
		return r.exitCode()
	}
	return cmp.Or(r.exitCode(), 1)
}

// taskRun lasts until a task ends. A task that has ended may start again with its ID, and then has a new time of creation.
type taskRun struct {
	id      string
	created int64
}

func runOf(task swarm.Task) taskRun { return taskRun{task.ID, task.CreatedAt.UnixNano()} }

// exitTracker applies an abortRule to successive lists of a project's tasks.
type exitTracker struct {
	rule    abortRule
	watched []service
	seen    map[taskRun]bool // the runs whose ends are recorded, or do not count
	counts  map[string]int   // by task ID: api.TaskExits.Count, when the task was last seen
	hasExit map[string]bool  // by service name

	trigger  *replica // the first exit that ends the command
	selected *replica // the first exit in the service of --exit-code-from
}

// newExitTracker returns a tracker that ignores the tasks of earlier runs.
func newExitTracker(rule abortRule, watched []service, before []swarm.Task) *exitTracker {
	t := &exitTracker{rule: rule, watched: watched, seen: map[taskRun]bool{}, counts: map[string]int{}, hasExit: map[string]bool{}}
	for _, task := range before {
		isOfStopped := slices.ContainsFunc(watched, func(s service) bool { return s.Service.ID == task.ServiceID && s.isStopped() })
		t.seen[runOf(task)] = api.TaskEnded(task) || !api.TaskWanted(task) || isOfStopped
		t.counts[task.ID] = api.ExitsOf(task).Count
	}
	return t
}

// observe records new exits, and reports whether one has triggered the rule so far.
func (t *exitTracker) observe(tasks []swarm.Task) bool {
	var exits []replica
	for _, s := range t.watched {
		for _, task := range tasks {
			if task.ServiceID != s.Service.ID {
				continue
			}
			for _, ended := range t.newExits(task) {
				t.hasExit[s.name] = true
				exits = append(exits, replica{service: s, task: ended})
			}
		}
	}
	slices.SortStableFunc(exits, func(a, b replica) int { return a.task.Status.Timestamp.Compare(b.task.Status.Timestamp) })

	for _, exited := range exits {
		// The cluster also shuts down a container that has never started, and its code is then 0.
		hasNoResult := exited.task.Status.State == swarm.TaskStateShutdown && (exited.exitCode() == 0 || exited.id() == "")
		if t.selected == nil && exited.service.name == t.rule.codeFrom && !hasNoResult {
			t.selected = &exited
		}
		if t.trigger == nil && t.rule.isTriggeredBy(exited) {
			t.trigger = &exited
		}
	}
	return t.trigger != nil
}

// newExits returns the task as it was at each exit since the last call. A crash that is followed by a restart does not end a task.
func (t *exitTracker) newExits(task swarm.Task) (exits []swarm.Task) {
	if count := api.ExitsOf(task).Count; count > t.counts[task.ID] {
		t.counts[task.ID] = count
		exits = append(exits, api.AtLastExit(task))
	}
	if api.TaskEnded(task) && !t.seen[runOf(task)] {
		t.seen[runOf(task)] = true
		exits = append(exits, task)
	}
	return exits
}

// lostService names a watched service that is gone, or that has lost a replica for good without an exit. Otherwise it returns "".
func (t *exitTracker) lostService(current []service) string {
	for _, watched := range t.watched {
		i := slices.IndexFunc(current, func(s service) bool { return s.Service.ID == watched.Service.ID })
		if i < 0 || current[i].Stopped && !t.hasExit[watched.name] {
			return watched.name
		}
	}
	return ""
}

// result returns the command's exit code as an error.
func (t *exitTracker) result() error {
	code := 0
	if t.trigger != nil {
		code = t.trigger.resultCode()
	}
	switch {
	case t.selected != nil:
		return console.Exit(t.selected.resultCode(), nil)
	case t.rule.codeFrom != "":
		return console.Exit(cmp.Or(code, 1), fmt.Errorf("--exit-code-from: service %s has not run to its end", t.rule.codeFrom))
	}
	return console.Exit(code, nil)
}

// runUntilAbort starts the services, and stops them when the abort rule says so, after an error, or at an interrupt.
func (r *upRun) runUntilAbort(ctx context.Context) error {
	p := r.project
	order, err := p.graph(ctx)
	if err != nil {
		return err
	}
	before, err := p.tasks(ctx)
	if err != nil {
		return err
	}
	exits := newExitTracker(r.abort, p.deployed(r.scope.watched), before)

	// The logs and the stop outlast an interrupt. A second one ends the process.
	return r.showLogsDuring(context.WithoutCancel(ctx), func(lasting context.Context) error {
		runErr := r.startAndWatch(ctx, order, exits)
		if exits.trigger != nil {
			reason := cmp.Or(api.PlainTaskError(exits.trigger.task.Status.Err), "it has exited")
			fmt.Fprintf(p.c.Err, "Aborting on container exit: %s: %s\n", exits.trigger.service.name, console.Printable(reason))
		}

		stop := newOperation(api.VerbStop, p.deployed(r.scope.stopped), order)
		stop.timeout = r.timeout
		stopErr := stop.run(lasting, p)
		tasks, err := p.tasks(lasting)
		if err := errors.Join(runErr, stopErr, err); err != nil {
			return err
		}
		exits.observe(tasks)
		return exits.result()
	})
}

// startAndWatch returns when an exit has triggered the abort rule, or all watched services have ended.
func (r *upRun) startAndWatch(ctx context.Context, order graph, exits *exitTracker) error {
	p := r.project
	start := newOperation(api.VerbResume, p.deployed(r.scope.started), order)
	start.Named = start.Services // this start is part of the deploy
	start.timeout = r.timeout
	start.abortsOn = exits.observe

	startCtx := ctx
	if r.WaitSeconds > 0 {
		var cancel context.CancelFunc
		startCtx, cancel = context.WithTimeout(ctx, time.Duration(r.WaitSeconds)*time.Second)
		defer cancel()
	}
	err := start.run(startCtx, p)
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("the services have not started after %d seconds", r.WaitSeconds)
	}
	if err != nil {
		return err
	}

	for exits.trigger == nil {
		// The tasks are read last, so that they have the exits of the services that have ended.
		allEnded, endedErr := p.haveExited(ctx, r.scope.watched, service.hasEnded)
		tasks, err := p.tasks(ctx)
		switch err := cmp.Or(endedErr, err); {
		case errdefs.IsUnavailable(err): // a leader election must not end a test run
		case err != nil:
			return err
		case exits.observe(tasks):
			return nil
		case exits.lostService(p.services) != "":
			return fmt.Errorf("service %s has ended without an exit code: it was removed, or its host is down", exits.lostService(p.services))
		case allEnded:
			return nil
		}
		if !wait.Sleep(ctx, exitPollInterval) {
			return ctx.Err()
		}
	}
	return nil
}
