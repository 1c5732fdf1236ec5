package deploy

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/moby/moby/api/types/swarm"
	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/route"
	"github.com/minictl/minictl/cmd/internal/cli/xcopies"
)

// This file prints a deploy's plan and its result.

// showPlan prints the changes that a deploy will make. skipped lists the builds and pulls that a dry run has skipped.
func (d *deployer) showPlan(stackName string, plan api.StackPlan, skipped []string, resources []resource, notes []string) {
	d.showTarget()
	out := console.PrintableWriter(d.console.Out)
	if !hasChanges(plan) && len(skipped) == 0 && len(plan.Schedules) == 0 {
		fmt.Fprintf(out, "Plan for %s: no changes\n", stackName)
	} else {
		fmt.Fprintf(out, "Plan for %s:\n", stackName)
		d.showSteps(plan, skipped, resources)
	}
	if plan.Host != "" {
		fmt.Fprintf(out, "  %-8s on %s\n", "run", plan.Host)
	}
	for _, m := range d.mounts {
		fmt.Fprintf(out, "  %-8s %s\n", "mount", m)
	}

	_, width := d.console.Out.GetTtySize()
	for _, note := range slices.Concat(notes, plan.Notes, adviseOnPorts(plan.Ports)) {
		fmt.Fprintln(out, wrapNote("Note: "+note, int(width)))
	}
}

// showSteps prints a line for each image, resource, snapshot schedule, service and new port of a plan.
func (d *deployer) showSteps(plan api.StackPlan, skipped []string, resources []resource) {
	out := console.PrintableWriter(d.console.Out)
	for _, work := range skipped {
		verb, rest, _ := strings.Cut(work, " ")
		fmt.Fprintf(out, "  %-8s %s\n", verb, rest)
	}
	for _, resource := range resources {
		if resource.description != "" {
			fmt.Fprintf(out, "  %-8s %s\n", api.ActionCreate, resource.description)
		}
	}
	for _, name := range plan.Empty {
		fmt.Fprintf(out, "  %-8s volume %s (empty)\n", api.ActionCreate, name)
	}

	if len(plan.CopyFirst) > 0 {
		fmt.Fprintf(out, "  %-8s volume %s, before anything changes\n", "copy", strings.Join(plan.CopyFirst, ", "))
	}
	for _, planned := range plan.Schedules {
		change := xcopies.Change(planned)
		verb := api.ActionCreate
		if change.Ends() {
			verb = api.ActionRemove
		} else if change.Replaces {
			verb = api.ActionUpdate
		}
		fmt.Fprintf(out, "  %-8s %s\n", verb, change)
	}

	// A long list of unchanged services would hide the changes.
	const maxListed = 2
	isKept := func(step api.PlanStep) bool { return step.Action == api.ActionKeep && len(step.Why) == 0 }
	steps := slices.DeleteFunc(slices.Clone(plan.Steps), isKept)
	if kept := len(plan.Steps) - len(steps); kept > maxListed && !d.dryRun {
		fmt.Fprintf(out, "  %-8s %d services\n", api.ActionKeep, kept)
	} else {
		steps = plan.Steps
	}
	for _, step := range steps {
		fmt.Fprintf(out, "  %-8s service %s\n", step.Action, step.Service)
		for _, reason := range step.Why {
			fmt.Fprintf(out, "             %s\n", oneLine(reason))
		}
	}
	for _, line := range describeNewPorts(plan.Ports) {
		fmt.Fprintf(out, "  %-8s %s\n", "open", line)
	}
}

// showResult prints the summary of a successful deploy: the stack's state, its published ports, and warnings.
func (d *deployer) showResult(ctx context.Context, stack *stackState, rollout *api.StackRollout, changed bool) {
	// A rollout that repeats the current release has succeeded before.
	current := stack.Current()
	repeatsCurrent := current != nil && current.Number == rollout.Release
	if rollout.State.Ended() || repeatsCurrent {
		fmt.Fprintln(d.console.Out, resultMessage(stack.name, changed, d.unappliedCount))
	} else {
		fmt.Fprintf(d.console.Out, "%s is running. The cluster is still verifying release %d, and rolls it back if a replica fails.%s\n",
			stack.name, rollout.Release, unappliedReminder(d.unappliedCount))
	}

	if d.limits.NoStart {
		return // no port or route would answer
	}
	if changed {
		var g errgroup.Group
		g.Go(func() error { return d.refresh(ctx, stack) })
		g.Go(func() error {
			record, err := d.cluster.Stack(ctx, stack.name)
			stack.ClosedPorts = record.ClosedPorts
			return err
		})
		if g.Wait() != nil {
			return // the deploy has succeeded all the same
		}
	}
	for _, service := range stack.ownServices() {
		d.deployed = append(d.deployed, service.Spec) // for showRoutes
	}
	d.showAddresses(ctx, stack)
	d.console.Warn(taskWarnings(stack))
	if changed {
		d.console.Warn(d.assetWarnings(ctx, stack))
	}
}

// resultMessage returns a deploy's closing sentence. unapplied is the number of warnings about parts of the compose
// files that are not in effect. With such warnings the stack is never called up to date.
func resultMessage(stackName string, changed bool, unapplied int) string {
	var state string
	switch {
	case changed:
		state = "is deployed"
	case unapplied == 0:
		state = "is up to date"
	default:
		state = "is unchanged"
	}
	return stackName + " " + state + "." + unappliedReminder(unapplied)
}

func unappliedReminder(unapplied int) string {
	switch unapplied {
	case 0:
		return ""
	case 1:
		return " Some settings were not applied: see the warning above."
	}
	return fmt.Sprintf(" Some settings were not applied: see the %d warnings above.", unapplied)
}

// showAddresses tries the services' published ports, and prints a table of them.
func (d *deployer) showAddresses(ctx context.Context, stack *stackState) {
	services := stack.ownServices()
	slices.SortFunc(services, func(a, b swarm.Service) int { return cmp.Compare(a.Spec.Name, b.Spec.Name) })

	addresses := make([][]address, len(services))
	for i := range services {
		addresses[i] = stack.addressesOf(&services[i])
	}
	results := d.probeAddresses(ctx, slices.Concat(addresses...))

	var notes []string
	w := tabwriter.NewWriter(d.console.Out, 0, 0, 3, ' ', 0)
	for i, service := range services {
		var firstAdvice string
		for _, a := range addresses[i] {
			text, advice := describeAddress(service.Spec.Name, a, results[0])
			results = results[1:]
			firstAdvice = cmp.Or(firstAdvice, advice)
			fmt.Fprintf(w, "  %s\t%s\t%s\n", service.Spec.Name, a, text)
		}
		notes = append(notes, firstAdvice)
	}
	w.Flush()
	fmt.Fprint(d.console.Out, strings.Join(notes, ""))
}

// showRoutes waits until the HTTP routes of the deployed services respond, and prints their URLs.
func (d *deployer) showRoutes(ctx context.Context) {
	timeout := route.DefaultTimeout
	if d.returnWhenReady {
		timeout = route.ShortTimeout
	}
	route.Await(ctx, d.cluster, d.console.Out, d.console.Err, d.deployed, timeout)
}

// withVisitors ends the error of a release that has failed with what the stack's visitors now get.
func (d *deployer) withVisitors(ctx context.Context, stack *stackState, failure error) error {
	if d.refresh(ctx, stack) != nil {
		return failure
	}
	var specs []swarm.ServiceSpec
	for _, service := range stack.ownServices() {
		specs = append(specs, service.Spec)
	}

	if visitors := route.Visitors(ctx, d.cluster, specs); visitors != "" {
		return fmt.Errorf("%w\n%s", failure, strings.TrimSuffix(visitors, "\n"))
	}
	return failure
}

// taskWarnings returns the errors of tasks that run nonetheless, such as a port that some host could not open.
func taskWarnings(stack *stackState) (warnings []string) {
	for _, service := range stack.ownServices() {
		for _, task := range stack.tasksOf(&service) {
			if api.TaskServes(task) && task.Status.Err != "" {
				warnings = append(warnings, service.Spec.Name+": "+task.Status.Err)
			}
		}
	}

	slices.Sort(warnings)
	return slices.Compact(warnings)
}
