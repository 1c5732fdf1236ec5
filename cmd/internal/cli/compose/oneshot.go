package compose

import (
	"context"
	"fmt"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/minictl/minictl/cmd/internal/api"
)

// A one-shot service runs once to completion, as a database migration does. Only a deploy, or a command that names the service,
// runs it. After a rollback it has an earlier release's spec, which must not meet the later release's data. Every command that
// starts services does so through a changeRunner, which skips the other one-shot services.

// isOneShot reports whether the service is a job, or has done its work.
func (s service) isOneShot() bool {
	return api.IsJob(s.Service.Spec) || s.HasFinished || s.hasCompleted()
}

// hasCompleted reports whether all replicas have done their work with the service's present spec.
func (s service) hasCompleted() bool {
	// Of a stopped service, Wanted counts only the replicas that have completed.
	wanted := uint64(s.Wanted)
	switch mode := s.Service.Spec.Mode; {
	case mode.Replicated != nil && mode.Replicated.Replicas != nil:
		wanted = *mode.Replicated.Replicas
	case mode.ReplicatedJob != nil && mode.ReplicatedJob.TotalCompletions != nil:
		wanted = *mode.ReplicatedJob.TotalCompletions
	}
	return s.Completed > 0 && uint64(s.Completed) >= wanted
}

// skips reports whether the change neither runs nor awaits a service. A start after compose create is the rest of that deploy,
// and the start of a scheduled job only resumes its schedule.
func (c change) skips(s service) bool {
	if c.stopsReplicas || s.among(c.named) || s.StartDeferred {
		return false
	}
	return s.isOneShot() && !api.Scheduled(&s.Service.Spec)
}

// checkDeferredStart refuses to finish a compose create without a one-shot service that an earlier start has begun, and that has not
// completed. Skipping it would start its dependents on data that is not migrated.
func (p *project) checkDeferredStart(services []service, order graph, c change) error {
	for _, oneShot := range services {
		if !c.skips(oneShot) || oneShot.hasCompleted() {
			continue
		}
		for _, dependent := range services {
			dependency := order.edge(dependent, oneShot)
			awaitsCompletion := dependency != nil && dependency.Required && dependency.Condition == api.ConditionCompleted
			if dependent.StartDeferred && awaitsCompletion {
				return fmt.Errorf("%s waits for %s, which has not completed since compose create, and runs again only if you name it. "+
					"Run it, and repeat the command:\n  %s start %[2]s", dependent.name, oneShot.name, p.command())
			}
		}
	}
	return nil
}

// skipStep finishes the step of a one-shot service without a run.
func (r *changeRunner) skipStep(ctx context.Context, st *step) error {
	st.done = true
	r.project.report("Service "+st.Service.Spec.Name, "Skipped: a one-shot service runs only if you name it")
	if r.project.dryRun || !st.isStopped() || !st.hasCompleted() {
		return nil
	}

	// No replica is left to run. If the service stayed stopped, the next deploy would take that for a change.
	const renew = false
	return r.project.start(ctx, st.service, renew)
}

// isAwaitedByDeployed reports whether the files make a deployed service wait for the completion of the named one.
func (p *project) isAwaitedByDeployed(name string) bool {
	return slices.ContainsFunc(p.services, func(s service) bool {
		return p.model.Model().AllServices()[s.name].DependsOn[name].Condition == types.ServiceConditionCompletedSuccessfully
	})
}
