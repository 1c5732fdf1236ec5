package orchestrate

import (
	"slices"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// move replaces one replica by one on the node in s.MoveTo. It clears the request once the service has a replica there, or none can go.
func (m *mover) move(s *object.Service, slots []*slot) {
	if s.MoveTo == "" || slices.ContainsFunc(slots, inTransition) {
		return
	}

	hasArrived := slices.ContainsFunc(slots, func(sl *slot) bool { return sl.head != nil && sl.head.Node == s.MoveTo })
	hasFailed := slices.ContainsFunc(slots, func(sl *slot) bool { return m.hasFailedSinceRequest(s, sl) })
	if !hasArrived && !hasFailed {
		for _, sl := range slots {
			if m.placer.canMove(s, sl.head) {
				startsFirst := !mustRunAlone(m.draft.nodes, s, sl.head)
				m.slots.addSuccessor(s, sl, startsFirst)
				return
			}
		}
	}
	s.MoveTo = ""
	m.draft.changed = true
}

// hasFailedSinceRequest reports whether the service's present request has tried to move a replica in vain. A move that has failed
// before the request gets another attempt.
func (m *mover) hasFailedSinceRequest(s *object.Service, sl *slot) bool {
	return failedMove(sl) && m.draft.since(sl.newest()) <= m.draft.observedFor(s.ID)
}

// canMove reports whether the successor of t would be placed on the node in s.MoveTo, and would lose nothing there. t may be nil.
func (p *placer) canMove(s *object.Service, t *object.Task) bool {
	if t == nil || !running(t) || p.stacks.isRun(s, t) || p.draft.outdated(s, t) || hasVolumesToPassOn(s, t) {
		return false
	}

	trial := *t
	trial.ID = ""
	trial.Replaces = t.ID
	trial.Node, _, _ = p.pick(s, &trial)
	p.draft.hosts.Release(&trial)
	return trial.Node == s.MoveTo
}

// mustRunAlone reports whether t has to stop before its successor starts, even on another host.
func mustRunAlone(nodes map[string]object.Node, s *object.Service, t *object.Task) bool {
	// In a compose project stop-first is not the default, so it says that two must not run at once.
	return soleWriter(nodes, s, t) || t.Rules().AdaptsOrder && stopFirst(s) && volumebinding.Single(&s.Spec)
}
