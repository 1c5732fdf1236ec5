package orchestrate

import (
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// A task of one of Swarm's services takes over its predecessor's anonymous volumes, so that neither an update nor a crash empties an
// image's VOLUME. They bind nothing: many images declare one without need, and their services must still leave a host that is lost.

// inheritanceOf returns what a slot's next task inherits: from the task that runs, or else from the last one that had volumes.
func inheritanceOf(sl *slot) object.Inheritance {
	var last *object.Task
	for _, t := range sl.tasks {
		hasRunLater := last == nil || !t.Status.Time.Before(last.Status.Time)
		if !t.Status.Started.IsZero() && hasRunLater {
			last = t
		}
	}
	if sl.head != nil && running(sl.head) {
		last = sl.head
	}

	switch {
	case last != nil && len(last.Status.Anonymous) > 0:
		return object.Inheritance{Node: last.Node, Volumes: last.Status.Anonymous}
	case last == nil && sl.newest() != nil: // the history has only failed attempts left
		return sl.newest().Inherits
	}
	return object.Inheritance{}
}

// inheritanceHost returns the node on which a task must run to get its predecessor's volumes, or "" if it has to go without them.
func (p *placer) inheritanceHost(s *object.Service, t *object.Task) string {
	n, isMember := p.draft.nodes[t.Inherits.Node]
	if !isMember || n.Spec.Availability == swarm.NodeAvailabilityDrain || !meets(s, n) {
		return ""
	}

	// A host that has just fallen silent is waited for as long as its tasks are.
	isWaitedFor := n.Status.State == swarm.NodeStateReady
	for _, other := range p.draft.unended[t.Name] {
		if other.Node != n.ID {
			continue
		}
		if p.reach.unreachable(other) {
			return ""
		}
		isWaitedFor = true
	}
	if !isWaitedFor {
		return ""
	}
	return n.ID
}

// hasVolumesToPassOn reports whether a task would lose files by a move to another host, although it is not bound.
func hasVolumesToPassOn(s *object.Service, t *object.Task) bool {
	return len(t.Status.Anonymous) > 0 && !volumebinding.HasDisposableData(&s.Spec)
}
