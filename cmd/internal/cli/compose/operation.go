package compose

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/failure"
	"github.com/minictl/minictl/runtime/wait"
)

const (
	// lookEvery is how often a verb that waits asks how things stand.
	lookEvery = 100 * time.Millisecond
	// unreachableTimeout is how long a verb goes on asking without a response, for example while the daemon restarts.
	unreachableTimeout = time.Minute
)

// operation is a command such as start, stop or down. The cluster's leader executes it, and the client only prints its progress.
type operation struct {
	api.StackOperation
	startStatus, doneStatus string // for the progress lines, such as "Starting" and "Started"
	// timeout is --timeout: a shorter grace period for the replicas that stop, in seconds. It may be nil.
	timeout *int
	// abortsOn may be nil. Otherwise it gets the project's tasks, and ends the wait for the operation by returning true.
	abortsOn func([]swarm.Task) bool
}

func newOperation(verb api.Verb, services []service, order graph) operation {
	op := operation{StackOperation: api.StackOperation{Verb: verb, Services: fullNamesOf(services), DependsOn: order}}
	switch verb {
	case api.VerbStop:
		op.startStatus, op.doneStatus = "Stopping", "Stopped"
	case api.VerbDown:
		op.startStatus, op.doneStatus = "Removing", "Removed"
	case api.VerbScale:
		op.startStatus, op.doneStatus = "Scaling", "Scaled"
	case api.VerbRestart, api.VerbRenew:
		op.startStatus, op.doneStatus = "Restarting", "Started"
	default:
		op.startStatus, op.doneStatus = "Starting", "Started"
	}
	return op
}

func fullNamesOf(services []service) (names []string) {
	for _, s := range services {
		names = append(names, s.Service.Spec.Name)
	}
	return names
}

// run has the cluster execute an operation, and returns once that has ended.
func (op operation) run(ctx context.Context, p *project) error {
	op.Stack, op.DryRun, op.IgnoresExits = p.name, p.dryRun, op.abortsOn != nil
	if len(op.Services) == 0 && op.Removal == nil {
		return nil
	}

	for waitedFor := ""; ; {
		response, err := p.cluster.StackOperate(ctx, op.StackOperation)
		if err != nil {
			return err
		}
		if response.Rollout != nil {
			err := op.watch(ctx, p, *response.Rollout)
			if errors.Is(err, context.Canceled) && op.abortsOn == nil {
				fmt.Fprintln(p.c.Err, "Interrupted. The cluster goes on with the command: see minictl compose ps -a")
			}
			return err
		}

		if response.WaitsFor != waitedFor {
			waitedFor = response.WaitsFor
			fmt.Fprintf(p.c.Err, "Waiting for %s to end\n", console.Printable(waitedFor))
		}
		if !wait.Sleep(ctx, lookEvery) {
			return ctx.Err()
		}
	}
}

// watch prints an operation's progress until its end.
func (op operation) watch(ctx context.Context, p *project, rollout api.StackRollout) error {
	stopper := newContainerStopper(p.c)
	defer stopper.requests.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	var printed api.StackRollout
	for lastResponse := time.Now(); ; {
		if op.abortsOn != nil {
			if tasks, err := p.tasks(ctx); err == nil && op.abortsOn(tasks) {
				return nil
			}
		}
		op.print(p.global, printed, rollout)
		printed = rollout
		if rollout.State.Ended() {
			break
		}

		if op.timeout != nil {
			stopper.stopEndingReplicas(ctx, p, *op.timeout, func(task swarm.Task) bool { return hasBegun(p, rollout, task.ServiceID) })
		}
		if !wait.Sleep(ctx, lookEvery/2) {
			return ctx.Err()
		}
		latest, err := p.cluster.Operation(ctx, rollout.ID)
		switch {
		case err == nil:
			rollout, lastResponse = latest, time.Now()
		case errdefs.IsNotFound(err):
			return err
		case time.Since(lastResponse) > unreachableTimeout:
			return fmt.Errorf("%w\nThe cluster goes on with the command: see minictl compose ps -a", err)
		}
	}

	if rollout.State != api.ReleaseDeployed {
		return errors.New(rollout.Error)
	}
	return nil
}

// hasBegun reports whether an operation has begun to change a service, which the project knew before the operation.
func hasBegun(p *project, rollout api.StackRollout, serviceID string) bool {
	i := slices.IndexFunc(p.services, func(s service) bool { return s.Service.ID == serviceID })
	return i >= 0 && slices.ContainsFunc(rollout.Services, func(entry api.ServiceProgress) bool {
		return entry.Service == p.services[i].Service.Spec.Name && entry.Begun && entry.Action != api.ActionSkip
	})
}

// print prints what has happened between two states of an operation. Each service comes after those that it has waited for.
func (op operation) print(g *global, before, now api.StackRollout) {
	for i, entry := range now.Services {
		var was api.ServiceProgress
		if i < len(before.Services) {
			was = before.Services[i]
		}

		subject := "Service " + entry.Service
		if entry.Action == api.ActionSkip {
			if entry.Done && !was.Done {
				g.report(subject, "Skipped: a one-shot service runs only if you name it")
			}
			continue
		}
		if entry.Begun && !was.Begun {
			g.report(subject, op.startStatus)
		}
		if entry.Done && !was.Done {
			g.report(subject, op.doneStatus)
		}
		if f := entry.Failure; f != nil && f.Host != "" && was.Failure == nil {
			fmt.Fprintf(g.c.Err, "A replica of %s failed on %s: %s\n%s", entry.Service, f.Host, console.Printable(f.Why), failure.Log(f.Log))
		}
	}

	for _, line := range now.Report[min(len(before.Report), len(now.Report)):] {
		if line.Subject == "" {
			fmt.Fprintln(g.c.Err, console.Printable(line.Text))
		} else {
			g.report(console.Printable(line.Subject), line.Text)
		}
	}
	g.c.Warn(now.Warnings[min(len(before.Warnings), len(now.Warnings)):])
}

// report prints a line of progress, as docker compose does when it is piped.
func (g *global) report(subject, status string) {
	switch {
	case g.dryRun:
		fmt.Fprintf(g.c.Err, " DRY-RUN MODE -  %s  %s\n", subject, status)
	case g.progress != "quiet":
		fmt.Fprintf(g.c.Err, " %s  %s\n", subject, status)
	}
}
