package compose

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/failure"
)

// lookEvery is how often a verb that waits asks how things stand.
const lookEvery = 100 * time.Millisecond

// operation is a command such as start, stop or down. The cluster's leader executes it, and the client only prints its progress.
type operation struct {
	api.StackOperation
	startStatus, doneStatus string // for the progress lines, such as "Starting" and "Started"
	// scaledToZero are the services of which a start finds no replica, by their full names.
	scaledToZero []string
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

	for _, s := range services {
		replicated := s.Service.Spec.Mode.Replicated
		hasNoReplicas := replicated != nil && replicated.Replicas != nil && *replicated.Replicas == 0
		if hasNoReplicas && verb != api.VerbScale && !verb.EndsReplicas() {
			op.scaledToZero = append(op.scaledToZero, s.Service.Spec.Name)
		}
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

	var response api.OperationResponse
	_, err := console.AwaitTurn(ctx, p.c.Err, func() (waitsFor string, err error) {
		response, err = p.cluster.StackOperate(ctx, op.StackOperation)
		if response.Rollout != nil {
			return "", err
		}
		return response.WaitsFor + " to end", err
	})
	if err != nil {
		return err
	}

	err = op.watch(ctx, p, *response.Rollout)
	if errors.Is(err, context.Canceled) && op.abortsOn == nil {
		fmt.Fprintln(p.c.Err, "Interrupted. "+goesOn)
	}
	return err
}

const goesOn = "The cluster goes on with the command: see minictl compose ps -a"

// watch prints an operation's progress until its end.
func (op operation) watch(ctx context.Context, p *project, rollout api.StackRollout) error {
	stopper := newContainerStopper(p.c)
	defer stopper.requests.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	var printed api.StackRollout
	handle := func(latest api.StackRollout) (isDone bool, err error) {
		if op.abortsOn != nil {
			if tasks, err := p.tasks(ctx); err == nil && op.abortsOn(tasks) {
				return true, nil
			}
		}
		op.print(p.global, printed, latest)
		printed = latest

		switch {
		case latest.State == api.ReleaseDeployed:
			return true, nil
		case latest.State.Ended():
			return true, errors.New(latest.Error)
		case op.timeout != nil:
			stopper.stopEndingReplicas(ctx, p, *op.timeout, func(task swarm.Task) bool { return hasBegun(p, latest, task.ServiceID) })
		}
		return false, nil
	}

	if isDone, err := handle(rollout); isDone {
		return err
	}
	read := func(ctx context.Context) (api.StackRollout, error) { return p.cluster.Operation(ctx, rollout.ID) }
	return console.Follow(ctx, p.c, lookEvery/2, goesOn, read, handle)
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
		if why := op.whySkipped(entry); why != "" {
			if entry.Done && !was.Done {
				g.report(subject, "Skipped: "+why)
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

// whySkipped says why an operation starts nothing of a service, or returns "".
func (op operation) whySkipped(entry api.ServiceProgress) string {
	switch {
	case slices.Contains(op.scaledToZero, entry.Service):
		return "it is scaled to 0"
	case entry.Action == api.ActionSkip:
		return "a one-shot service runs only if you name it"
	}
	return ""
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
