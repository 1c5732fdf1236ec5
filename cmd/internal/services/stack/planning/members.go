package planning

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// Several services may be the members of one replicated database; see volumebinding.OtherMembers. Such a database
// tolerates the loss of one member. So a rollout stops one member at a time. If a label names the members, the rollout
// also does not require an unchanged member to become ready if it was down before.

// markDatabaseMembers marks the steps that concern database members. Membership may be a guess, so the plan mentions it.
func (p Plan) markDatabaseMembers(state *State) {
	services := map[string]*object.Service{}
	for _, current := range state.OwnServices() {
		services[current.Spec.Name] = ServiceFromSpec(current.Spec)
	}
	for _, st := range p {
		services[st.Spec.Name] = ServiceFromSpec(st.Spec)
		if st.Action == remove {
			delete(services, st.Spec.Name)
		}
	}

	all := slices.Collect(maps.Values(services))
	for i := range p {
		if service := services[p[i].Spec.Name]; service != nil {
			p[i].markDatabaseMember(state, volumebinding.OtherMembers(service, all))
		}
	}
}

// markDatabaseMember records how a step must take the other members of its database into account, and adds the explanation that
// the user sees.
func (st *Step) markDatabaseMember(state *State, otherMembers []string) {
	if len(otherMembers) == 0 {
		return
	}
	isGuess := st.Spec.Labels[volumebinding.LabelGroup] == ""
	addReason := func(effect string) {
		reason := fmt.Sprintf("one database with %s: %s", strings.Join(otherMembers, ", "), effect)
		if isGuess {
			reason += fmt.Sprintf(" (if not, put %s: %s in deploy.labels)", volumebinding.LabelGroup, volumebinding.NoGroup)
		}
		st.Reasons = append(st.Reasons, reason)
	}

	// A member that is down does not wait for its turn: it serves nobody, and may become ready only with the others.
	switch {
	case st.Action == create:
		addReason("prefers a host of its own")
	case !state.hasReadyReplica(st.Spec.Name):
		// Two unrelated databases may have one image, and the dependents of each need that very database.
		st.IsMissingMember = !isGuess && slices.ContainsFunc(otherMembers, state.hasReadyReplica)
	case st.replacesReplicas():
		st.TakesTurnsWith = otherMembers
		addReason("updated one at a time")
		for _, other := range otherMembers {
			if state.Service(other) != nil && !state.hasReadyReplica(other) {
				st.Reasons = append(st.Reasons, other+" is down, so the database may pause meanwhile")
			}
		}
	}
}

// waitForMembersStoppedBy makes a rollback wait for the members that were up before the failed rollout. Such a member may
// have its earlier spec again and be restarting. Until it is ready, the database cannot afford to lose another.
func (p Plan) waitForMembersStoppedBy(failed *Rollout) {
	for i := range p {
		failedStep := failed.ProgressOf(p[i].Spec.Name)
		wasServing := failedStep != nil && len(failedStep.TakesTurnsWith) > 0 // only a serving member waits for its turn
		if wasServing {
			p[i].IsMissingMember = false
		}
	}
}

func (s *State) hasReadyReplica(name string) bool {
	service := s.Service(name)
	return service != nil && s.ReplicaCounts[service.ID].Running > 0
}

// memberToWaitFor returns the member that must be ready before a step may stop its own service, or nil. An unchanged member is
// waited for too, as it may be restarting, but only until it has failed.
func (r *Rollout) memberToWaitFor(waiting *StepProgress, aboutToBegin []*StepProgress) *StepProgress {
	for _, name := range waiting.TakesTurnsWith {
		other := r.ProgressOf(name)
		if other == nil || other.Action == create { // a new member may need the others' new settings
			continue
		}
		isUnchangedAndFailed := other.Failed != nil && !other.IsResponsible()
		isUnderWay := other.Begun && !other.Done || slices.Contains(aboutToBegin, other)
		if !isUnchangedAndFailed && (isUnderWay || other.Failed != nil) {
			return other
		}
	}
	return nil
}

// IsUnchangedMissingMember reports whether the rollout continues without a step's service, which is still down.
func (p *StepProgress) IsUnchangedMissingMember() bool {
	return p.IsMissingMember && !p.IsResponsible() && !p.Done
}
