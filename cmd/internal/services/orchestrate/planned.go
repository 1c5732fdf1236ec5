package orchestrate

import (
	"maps"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
)

// Planned work, such as a drain or the move of a volume, interrupts as little as it can. This file has the rules for that.

// evictions knows which tasks must leave their node.
type evictions struct {
	draft  *draft
	stacks *stackCache

	leaving map[string]string // the reasons, by task ID
}

// leavesGently reports whether a task that must leave its node is replaced whatever its restart policy, or may finish if it runs to
// completion. Swarm's services get that only from an evacuation: Swarm's drain stops them like a crash.
func leavesGently(nodes map[string]object.Node, t *object.Task) bool {
	spec := nodes[t.Node].Spec
	isEvacuated := spec.Availability == swarm.NodeAvailabilityDrain && api.IsEvacuated(spec.Labels)
	return t.Rules().MovesGently || isEvacuated
}

// mayFinish reports whether a task stays on a node that it would have to leave, until its run has ended.
func (e *evictions) mayFinish(s *object.Service, t *object.Task) bool {
	return leavesGently(e.draft.nodes, t) && e.stacks.isRun(s, t)
}

// stopsLater reports whether a task on a held volume goes on serving for now. The move or the restore cannot proceed before a queue
// worker on the same host has finished its work, and visitors should not wait for that too.
func (p *placer) stopsLater(s *object.Service, t *object.Task) bool {
	if !p.draft.data.Held(t) || !t.Serves() || !p.stacks.getsRequests(s, t) {
		return false
	}

	return slices.ContainsFunc(p.draft.services, func(other *object.Service) bool {
		return slices.ContainsFunc(p.draft.unended[other.Spec.Name], func(o *object.Task) bool {
			return o.Node == t.Node && mayRun(o) && p.draft.data.Held(o) && !p.stacks.getsRequests(other, o)
		})
	})
}

// isDeclaredServer reports whether a task has a route or a published port.
func isDeclaredServer(t *object.Task) bool {
	return len(t.Endpoint.Ports) > 0 || t.Routed.Network != ""
}

// Stranded returns the tasks that were running on a dead node, and that their restart policy would not replace. An evacuation marks
// them as Displaced. A job is not among them, because its run may have had its effect.
func Stranded(tasks []*object.Task, node string) (stranded []*object.Task) {
	for _, t := range tasks {
		wasRunning := t.Node == node && (t.Wanted() || t.Lost) && !api.IsFinalState(t.Status.State) && !t.StoppedByUser()
		isReplicated := t.Iteration == nil && t.For == ""
		if wasRunning && isReplicated && Finished([]*object.Task{t}) {
			stranded = append(stranded, t)
		}
	}
	return stranded
}

// findLeaving finds the tasks whose node is drained or no longer satisfies them, except those that may finish their run.
func (e *evictions) findLeaving(tasks []*object.Task) {
	e.leaving = map[string]string{}
	of := map[string]*object.Service{}
	for _, s := range e.draft.services {
		of[s.ID] = s
	}

	on := map[string][]*object.Task{}
	for _, t := range tasks {
		if !live(t) {
			continue
		}
		if e.draft.nodes[t.Node].Spec.Availability == swarm.NodeAvailabilityDrain {
			e.leaving[t.ID] = ""
			continue
		}
		if t.Desired == swarm.TaskStateReady { // may be waiting for its predecessor's resources
			continue
		}

		now := *t
		if s := of[t.Service]; s != nil && !s.Scheduled() && (!unfinished(s) || !e.draft.outdated(s, t)) {
			now.Spec.Placement = s.Spec.TaskTemplate.Placement // placement can change without replacing the task
		}
		on[t.Node] = append(on[t.Node], &now)
	}

	for _, n := range e.draft.nodeList {
		for _, t := range schedule.Evictions(n, on[n.ID]) {
			e.leaving[t.ID] = "assigned node no longer meets constraints"
		}
	}

	maps.DeleteFunc(e.leaving, func(id, _ string) bool {
		t := e.draft.tasks[id]
		return of[t.Service] != nil && e.mayFinish(of[t.Service], t)
	})
}
