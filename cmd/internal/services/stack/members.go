package stack

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// A plan has one step for each service of a stack, and a rollout carries the plan out. The rollout is responsible for
// the services that it changes: if one of them fails, the rollout fails.

// Several services may be the members of one replicated database; see volumebinding.OtherMembers. Such a database
// tolerates the loss of one member. So a rollout stops one member at a time. If a label names the members, the rollout
// also does not require an unchanged member to become ready if it was down before.

// planMembers marks the steps that concern database members. Membership may be a guess, so the plan mentions it.
func (p plan) planMembers(state *clusterState) {
	services := map[string]*object.Service{}
	for _, current := range state.ownServices() {
		services[current.Spec.Name] = serviceFromSpec(current.Spec)
	}
	for _, st := range p {
		services[st.Spec.Name] = serviceFromSpec(st.Spec)
		if st.Action == remove {
			delete(services, st.Spec.Name)
		}
	}

	all := slices.Collect(maps.Values(services))
	for i := range p {
		if service := services[p[i].Spec.Name]; service != nil {
			p[i].planMember(state, volumebinding.OtherMembers(service, all))
		}
	}
}

// planMember records how a step must take the other members of its database into account, and adds the explanation that
// the user sees. IsMissingMember is set if the database is serving without the step's service.
func (st *step) planMember(state *clusterState, others []string) {
	if len(others) == 0 {
		return
	}
	isGuess := st.Spec.Labels[volumebinding.LabelGroup] == ""
	explain := func(effect string) {
		reason := fmt.Sprintf("one database with %s: %s", strings.Join(others, ", "), effect)
		if isGuess {
			reason += fmt.Sprintf(" (if not, put %s: %s in deploy.labels)", volumebinding.LabelGroup, volumebinding.NoGroup)
		}
		st.Reasons = append(st.Reasons, reason)
	}

	// A member that is down does not wait for its turn: it serves nobody, and may become ready only with the others.
	switch {
	case st.Action == create:
		explain("prefers a host of its own")
	case !state.isServing(st.Spec.Name):
		// Two unrelated databases may have one image, and the dependents of each need that very database.
		st.IsMissingMember = !isGuess && slices.ContainsFunc(others, state.isServing)
	case st.replacesReplicas():
		st.TakesTurnsWith = others
		explain("updated one at a time")
		for _, other := range others {
			if state.service(other) != nil && !state.isServing(other) {
				st.Reasons = append(st.Reasons, other+" is down, so the database may pause meanwhile")
			}
		}
	}
}

// requireMembersStoppedBy makes a rollback wait for the members that were up before the failed rollout. Such a member may
// have its earlier spec again and be restarting. Until it is ready, the database cannot afford to lose another.
func (p plan) requireMembersStoppedBy(failed *rollout) {
	for i := range p {
		before := failed.progressOf(p[i].Spec.Name)
		wasServing := before != nil && len(before.TakesTurnsWith) > 0 // only a serving member waits for its turn
		if wasServing {
			p[i].IsMissingMember = false
		}
	}
}

// isServing reports whether the named service has a ready replica.
func (s *clusterState) isServing(name string) bool {
	service := s.service(name)
	return service != nil && s.replicaCounts[service.ID].Running > 0
}

// awaitedMember returns the member that must be ready before the step p may stop its own service, or nil. The argument
// beginning lists the steps that are about to begin. An unchanged member is waited for too, as it may be restarting,
// but only until it has failed.
func (r *rollout) awaitedMember(p *stepProgress, beginning []*stepProgress) *stepProgress {
	for _, name := range p.TakesTurnsWith {
		other := r.progressOf(name)
		switch {
		case other == nil || other.Action == create: // a new member may need the others' new settings
		case other.failed != nil && !other.isResponsible(): // an unchanged member has failed
		case other.begun && !other.done, other.failed != nil, slices.Contains(beginning, other):
			return other
		}
	}
	return nil
}

// isExcused reports whether the rollout continues without a step's service: an unchanged member that is still down.
func (p *stepProgress) isExcused() bool { return p.IsMissingMember && !p.isResponsible() && !p.done }
