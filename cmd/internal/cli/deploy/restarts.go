package deploy

import (
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
)

// A service's spec says nothing of the files that it mounts from its host, so the daemon would keep the service after they have changed.
// This file has the deploy restart it.

// addRestarts adds to the request the services that must start again to get their mounted files. It returns the reason for each.
func (a *deployAttempt) addRestarts(inspections []*hostInspection) (reasons map[string]string) {
	reasons = map[string]string{}
	for _, service := range a.app.Services {
		name := service.Spec.Name
		reason := whyMountsAreStale(a.stack, a.app, service, inspections)
		if reason != "" && !a.limits.NoRecreate && !slices.Contains(a.request.Recreate, name) {
			a.request.Recreate = append(a.request.Recreate, name)
			reasons[name] = reason
		}
	}
	return reasons
}

func whyMountsAreStale(stack *stackState, app *composefile.Application, service composefile.Service, inspections []*hostInspection) string {
	if completed := stack.completedAt(service.Spec.Name); !completed.IsZero() {
		if changed := service.InputsChangedSince(completed); changed != "" {
			return "it has not run since the changes to " + changed
		}
	}

	var reason string
	for _, inspection := range inspections {
		for _, replica := range inspection.replicas {
			if replica.service.Spec.Name != service.Spec.Name {
				continue
			}
			// A new replica would get an empty directory in place of a path that is gone.
			if removed := service.Mounted(replica.removed); removed != "" {
				app.AddUnapplied("%s still has %s, which is gone from %s: put it back before the service restarts", service.Spec.Name, removed, inspection.host)
				return ""
			}
			if replaced := service.Mounted(replica.replaced); replaced != "" {
				reason = inspection.host + " has replaced " + replaced
			}
		}
	}
	return reason
}

// explainRestarts puts the reasons of addRestarts into a plan. The daemon knows only that the command asks for them.
func explainRestarts(plan api.StackPlan, reasons map[string]string) {
	for i, step := range plan.Steps {
		if reason := reasons[step.Service]; reason != "" && step.Action == api.ActionRestart {
			plan.Steps[i].Why = []string{reason}
		}
	}
}
