package orchestrate

import (
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// Planned work, such as a drain or the move of a volume, interrupts as little as it can. This file has the rules for that.

// leavesGently reports whether a task that must leave its node is replaced whatever its restart policy, or may finish if it runs to
// completion. Swarm's services get that only from an evacuation: Swarm's drain stops them like a crash.
func (p *plan) leavesGently(t *object.Task) bool {
	spec := p.nodes[t.Node].Spec
	isEvacuated := spec.Availability == swarm.NodeAvailabilityDrain && spec.Labels[api.LabelEvacuated] == "true"
	return t.FromCompose() || isEvacuated
}

// mayFinish reports whether a task stays on a node that it would have to leave, until its run has ended.
func (p *plan) mayFinish(s *object.Service, t *object.Task) bool {
	return p.leavesGently(t) && p.isRun(s, t)
}

// isRun reports whether a task has been started, and will end by itself: it belongs to a job, or to a service such as a migration.
func (p *plan) isRun(s *object.Service, t *object.Task) bool {
	if !live(t) || !released(t) {
		return false
	}
	if isJob(s) {
		return true
	}
	awaitsCompletion := func(d api.Dependency) bool { return d.Condition == api.ConditionCompleted }
	return condition(t.Spec) != swarm.RestartPolicyConditionAny && slices.ContainsFunc(p.dependenciesOn(s), awaitsCompletion)
}

// dependenciesOn returns the entries of other services' depends_on that name s.
func (p *plan) dependenciesOn(s *object.Service) []api.Dependency {
	found, isKnown := p.dependents[s.ID]
	if isKnown || p.DependsOn == nil {
		return found
	}

	for _, other := range p.services {
		if other.ID == s.ID || other.Spec.Labels[api.LabelStack] != s.Spec.Labels[api.LabelStack] {
			continue
		}
		for _, dependency := range p.DependsOn(other) {
			if dependency.Service == s.Spec.Name {
				found = append(found, dependency)
			}
		}
	}
	p.dependents[s.ID] = found
	return found
}

// stopsLater reports whether a task on a held volume goes on serving for now. The move or the restore cannot proceed before a queue
// worker on the same host has finished its work, and visitors should not wait for that too.
func (p *plan) stopsLater(s *object.Service, t *object.Task) bool {
	if !p.data.Held(t) || !t.Serves() || !p.getsRequests(s, t) {
		return false
	}

	return slices.ContainsFunc(p.services, func(other *object.Service) bool {
		return slices.ContainsFunc(p.unended[other.Spec.Name], func(o *object.Task) bool {
			return o.Node == t.Node && mayRun(o) && p.data.Held(o) && !p.getsRequests(other, o)
		})
	})
}

// getsRequests reports whether requests would fail or wait without a task.
func (p *plan) getsRequests(s *object.Service, t *object.Task) bool {
	switch {
	case !running(t) || isJob(s):
		return false
	case isDeclaredServer(t):
		return true
	case t.Status.Portless:
		return false
	}

	// The task may serve other containers, as PHP does for nginx. But a worker may listen too, for its metrics, and only compose's
	// replicas report whether they do. A long grace period tells the worker.
	return t.Grace() <= object.DefaultGrace || len(p.dependenciesOn(s)) > 0
}

// isDeclaredServer reports whether a task has a route or a published port.
func isDeclaredServer(t *object.Task) bool {
	return len(t.Endpoint.Ports) > 0 || t.Routed.Network != ""
}

// Stranded returns the tasks that were running on a dead node, and that their restart policy would not replace. An evacuation marks
// them as Displaced. A job is not among them, because its run may have had its effect.
func Stranded(tasks []*object.Task, node string) (stranded []*object.Task) {
	for _, t := range tasks {
		wasRunning := t.Node == node && (t.Wanted() || t.Lost) && !api.IsFinalState(t.Status.State) && !t.Status.StoppedByUser
		isReplicated := t.Iteration == nil && t.For == ""
		if wasRunning && isReplicated && Finished([]*object.Task{t}) {
			stranded = append(stranded, t)
		}
	}
	return stranded
}
