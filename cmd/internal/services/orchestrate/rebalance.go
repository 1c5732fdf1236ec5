package orchestrate

import (
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/projecthost"
)

// rebalanceGrace is how long a request waits for a host that is away. Whoever made it may have seen that host return before the
// leader does.
const rebalanceGrace = 5 * time.Second

// mover moves running replicas on request, to rebalance a service, to evacuate a node, or to take a project to another.
type mover struct {
	draft  *draft
	joins  *joinTracker
	placer *placer
	slots  *slotReconciler
}

// rebalance moves one replica to a less loaded node, start-first. It clears the request once no move helps or one has
// failed.
func (m *mover) rebalance(s *object.Service, slots []*slot) {
	if s != m.placer.rebalancing || slices.ContainsFunc(slots, inTransition) {
		return
	}

	// Joiners would follow their lender, and make the other host look better again.
	if s.Spec.Mode.Global == nil && len(m.joins.joiners[s.Spec.Name]) == 0 && !slices.ContainsFunc(slots, failedMove) {
		for _, sl := range slots {
			isRunning := sl.head != nil && running(sl.head)
			if isRunning && !m.draft.data.Bound(s, sl.head) && !hasVolumesToPassOn(s, sl.head) && m.placer.moveHelps(s, sl.head) {
				m.slots.addSuccessor(s, sl, true)
				return
			}
		}
	}

	if wait := rebalanceGrace - m.draft.observedFor(s.ID); wait > 0 && slices.ContainsFunc(m.draft.nodeList, away) {
		m.draft.replanAfter(wait)
		return
	}
	s.Rebalance = false
	m.draft.changed = true
}

// pickRebalance selects one service to rebalance, so that only one replica moves at a time. It skips services that are
// updating.
func (p *placer) pickRebalance() {
	p.rebalancing = nil
	if i := slices.IndexFunc(p.draft.services, func(s *object.Service) bool { return s.Rebalance && !underway(s) }); i >= 0 {
		p.rebalancing = p.draft.services[i]
	}
}

func inTransition(sl *slot) bool { return sl.successor != nil || sl.duplicates }

func away(n object.Node) bool { return n.Status.State != swarm.NodeStateReady }

func failedMove(sl *slot) bool {
	last := sl.newest()
	return sl.head != nil && last.Replaces == sl.head.ID && failedToTakeOver(last)
}

// moveHelps reports whether moving the task would even out the task counts of its service, or else bring its project together
// or even out the totals. Each move is a strict improvement, so rebalancing terminates.
func (p *placer) moveHelps(s *object.Service, t *object.Task) bool {
	same, all := p.draft.hosts.Count(t.Node, t.Service)

	p.draft.hosts.Release(t)
	moved := *t
	moved.Failures = nil
	moved.Node, _, _ = p.pick(s, &moved)
	p.draft.hosts.Release(&moved)
	there, allThere := p.draft.hosts.Count(moved.Node, t.Service)
	p.draft.hosts.Take(t)

	switch project := projecthost.ProjectOf(s); {
	case moved.Node == "" || moved.Node == t.Node:
		return false
	case there+1 != same:
		return there+1 < same
	case project != "":
		return p.bringsCloser(project, t.Node, moved.Node, there == 0)
	}
	return allThere+1 < all
}
