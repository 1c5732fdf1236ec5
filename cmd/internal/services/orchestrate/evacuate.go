package orchestrate

import (
	"cmp"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/projecthost"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// A drain cannot prepare a reboot: it stops the host's database at once, and the replicas that it moves may need that database
// to become healthy. An evacuation moves only what can move without a gap.

// evacuate moves one replica off the node in s.Evacuate, start-first. It clears the request once none is left that can move.
func (m *mover) evacuate(s *object.Service, slots []*slot) {
	if s.Evacuate == "" || slices.ContainsFunc(slots, inTransition) {
		return
	}

	for _, sl := range slots {
		if sl.head == nil || m.hasFailedSinceRequest(s, sl) {
			continue
		}
		if trial := m.placer.reserveElsewhere(s, sl.head); trial != nil {
			m.draft.hosts.Release(trial)
			m.slots.addSuccessor(s, sl, true)
			return
		}
	}
	s.Evacuate = ""
	m.draft.changed = true
}

// shouldEvacuate reports whether t runs on the node that its service is leaving, and may have a successor on another node meanwhile.
func (p *placer) shouldEvacuate(s *object.Service, t *object.Task) bool {
	if t == nil || t.Node != s.Evacuate || !live(t) || !running(t) || s.Spec.Mode.Replicated == nil {
		return false
	}

	hasData := p.draft.data.Bound(s, t) || hasVolumesToPassOn(s, t)
	needsHost := hasData || volumebinding.MountsHostPath(t) || t.Options.OfHost || len(p.joins.joiners[s.Spec.Name]) > 0
	// Swarm's services have no depends_on that would tell.
	mayBeOneShot := !t.Rules().InProject && t.Rules().Condition == swarm.RestartPolicyConditionNone && !isDeclaredServer(t)
	return !needsHost && !mayBeOneShot && !p.stacks.isRun(s, t) && !mustRunAlone(p.draft.nodes, s, t) && !p.draft.outdated(s, t)
}

// reserveElsewhere places a copy of t as an evacuation would place its successor. It returns the copy, or nil if t stays.
func (p *placer) reserveElsewhere(s *object.Service, t *object.Task) *object.Task {
	if !p.shouldEvacuate(s, t) {
		return nil
	}

	trial := *t
	trial.Replaces = t.ID
	trial.Node, _, _ = p.pick(s, &trial)
	if trial.Node == "" {
		return nil
	}
	return &trial
}

// excluding narrows the limits by one node.
func excluding(limits schedule.Limits, node string) schedule.Limits {
	allow := limits.Allow
	limits.Allow = func(n object.Node) bool { return n.ID != node && (allow == nil || allow(n)) }
	return limits
}

// PreviewEvacuation says what an evacuation of a node would move now. It needs neither State.Since nor State.NewID.
func PreviewEvacuation(state State, node string) api.Evacuation {
	state.Since = func(string) time.Duration { return 0 }
	p := newPlan(state)
	tasks := p.beginPass()
	previewer := evacuationPreviewer{draft: p.draft, stacks: p.stacks, reach: p.reach, placer: p.placer}

	byService := map[string][]*object.Task{}
	for _, t := range tasks {
		byService[t.Service] = append(byService[t.Service], t)
	}

	isStopping := func(t *object.Task) bool { return t.Node == node && !t.Wanted() && !t.Ended() }
	var preview api.Evacuation
	for _, s := range p.draft.services {
		if work := previewer.workUnderWay(s, byService[s.ID], node); work != "" {
			preview.Busy = append(preview.Busy, work)
		}
		for _, t := range byService[s.ID] {
			if t.Node == node && p.stacks.isRun(s, t) {
				preview.Runs = append(preview.Runs, api.HostedRun{Service: s.Spec.Name, Task: t.ID})
			}
		}
		if s.HasMoveRequest() || slices.ContainsFunc(byService[s.ID], isStopping) {
			preview.Moving = append(preview.Moving, s.Spec.Name)
		}

		s.Evacuate = node // s is the plan's own copy
		if hosted := previewer.countHosted(s, byService[s.ID]); hosted.Movable+hosted.Staying > 0 && !isJob(s) {
			preview.Services = append(preview.Services, hosted)
			for _, member := range previewer.missingMembers(s, node) {
				preview.Busy = append(preview.Busy, "the recovery of the database member "+member)
			}
			preview.PeerNodes = append(preview.PeerNodes, previewer.peerNodes(s, node)...)
		}
	}
	for _, hold := range state.Holds {
		preview.Busy = append(preview.Busy, "the transfer of volume "+hold.Volume)
	}

	slices.Sort(preview.Busy)
	preview.Busy = slices.Compact(preview.Busy)
	slices.Sort(preview.PeerNodes)
	preview.PeerNodes = slices.Compact(preview.PeerNodes)
	return preview
}

// evacuationPreviewer describes what the loss of a node would mean for a service.
type evacuationPreviewer struct {
	draft  *draft
	stacks *stackCache
	reach  *reachability
	placer *placer
}

// missingMembers names the other members of a service's database that should serve on other hosts, and do not. The loss of one more may
// cost the database its majority.
func (e *evacuationPreviewer) missingMembers(s *object.Service, node string) (names []string) {
	members := volumebinding.OtherMembers(s, e.draft.services)
	for _, t := range e.draft.tasks {
		if slices.Contains(members, t.Name) && t.Node != node && live(t) && !slices.ContainsFunc(e.draft.unended[t.Name], e.draft.serves) {
			names = append(names, t.Name)
		}
	}
	return names
}

// peerNodes returns the other nodes on which members of a service's database serve.
func (e *evacuationPreviewer) peerNodes(s *object.Service, node string) (ids []string) {
	for _, member := range volumebinding.OtherMembers(s, e.draft.services) {
		for _, t := range e.draft.unended[member] {
			if t.Node != node && e.draft.serves(t) {
				ids = append(ids, t.Node)
			}
		}
	}
	return ids
}

// countHosted counts a service's running replicas, as seen from the node in s.Evacuate. A paused replica counts only on that
// node: it is affected by a reboot there, but elsewhere it cannot stand in for another.
func (e *evacuationPreviewer) countHosted(s *object.Service, tasks []*object.Task) api.HostedService {
	hosted := api.HostedService{Name: s.Spec.Name}
	for _, t := range tasks {
		isHere := t.Node == s.Evacuate
		isPausedHere := isHere && live(t) && t.Status.Paused
		hosted.Paused = hosted.Paused || isPausedHere
		serves := t.Serves()

		switch {
		case e.reach.unreachable(t), !serves && !isPausedHere:
		case !isHere:
			hosted.Elsewhere++
		case e.placer.reserveElsewhere(s, t) != nil: // the reservation stays, because the next replica cannot have the same room
			hosted.Movable++
		default:
			hosted.Staying++
			hosted.HasData = len(volumebinding.Writable(t)) > 0 || hasVolumesToPassOn(s, t)
			hosted.NoRestart = !t.Rules().ReturnsAfterHostDown()
		}
	}

	if project := projecthost.ProjectOf(s); project != "" && hosted.Movable > 0 {
		if host, _ := e.placer.projects().HostOf(project); host.ID == s.Evacuate {
			hosted.Project = project
		}
	}
	return hosted
}

// workUnderWay describes the work on a service that the loss of a node would disturb. It returns "" if there is none.
func (e *evacuationPreviewer) workUnderWay(s *object.Service, tasks []*object.Task, node string) string {
	isHere := func(t *object.Task) bool { return t.Node == node && !t.Ended() }
	switch {
	case e.stacks.isDeploying(s):
		return e.stacks.rolloutOf(s).Verb.Describe(cmp.Or(s.Spec.Labels[api.LabelStack], s.Spec.Name))
	case isJob(s) && slices.ContainsFunc(tasks, isHere):
		return "the run of job " + s.Spec.Name
	case slices.ContainsFunc(tasks, func(t *object.Task) bool { return isHere(t) && e.stacks.isRun(s, t) }):
		return "the run of " + s.Spec.Name
	case underway(s):
		return "the update of " + s.Spec.Name
	}
	return ""
}
