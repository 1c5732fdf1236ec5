package orchestrate

import (
	"fmt"
	"maps"
	"slices"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api/updateorder"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// placer chooses the hosts of tasks, and stops a task that is on the wrong host.
type placer struct {
	draft      *draft
	stacks     *stackCache
	reach      *reachability
	joins      *joinTracker
	gate       *startGate
	containers *containerKeeper

	rebalancing *object.Service // the one service being rebalanced
}

// place assigns t in the place of before, which may be nil. t may reuse the resources of before, and waits for it to end.
// It returns the task that is to run, as assign does.
func (p *placer) place(s *object.Service, t, before *object.Task) *object.Task {
	followService(s, t)
	if before != nil {
		p.draft.hosts.Release(before)
	}
	node, code, waiting := p.pick(s, t)
	if before != nil {
		p.draft.hosts.Take(before)
	}

	p.draft.wait(t, code, waiting)
	if node == "" || p.containers.awaitsOwnContainer(s, t, node) {
		return t
	}
	if before != nil && !before.Ended() {
		p.draft.desire(t, swarm.TaskStateReady)
	}
	t.Node = node
	return p.assign(s, t, before)
}

// placeSuccessor decides the order of a replacement, and assigns its successor. A decision to stop first stands.
func (p *placer) placeSuccessor(s *object.Service, sl *slot, isMove bool) {
	t := sl.successor
	r := replacement{service: s, old: sl.head, successor: t, nodes: p.draft.nodes, isMove: isMove}
	followService(s, t)
	if t.Order == "" || t.Order.StartsFirst() {
		t.Order = r.order()
	}
	if t.Order.StartsFirst() {
		t.Node, _, _ = p.pick(s, t)
	}

	if t.Node != "" {
		t.Order = r.order()
		p.draft.wait(t, "", "")
		t = p.assign(s, t, r.old)
	} else {
		t = p.place(s, t, r.old)
		if t.Node != "" && t.Order.StartsFirst() {
			t.Order = updateorder.NoRoom
		}
	}
	if !t.Order.StartsFirst() {
		p.draft.desire(t, swarm.TaskStateReady)
	}
	sl.successor = t
}

// followService gives an unassigned task the settings of its service that change without an update.
func followService(s *object.Service, t *object.Task) {
	if volumebinding.HasDisposableData(&s.Spec) {
		t.Inherits = object.Inheritance{}
	}
	if volumebinding.PinnedHost(s.Spec) != "" && t.Version == s.Version {
		t.Spec.Placement = s.Spec.TaskTemplate.Placement
	}
}

// assign finishes the assignment of t to t.Node. before is its predecessor, or nil. It returns the task that is to run: t, or an
// earlier one that still has the replica's container there.
func (p *placer) assign(s *object.Service, t, before *object.Task) *object.Task {
	t.For = ""
	p.joins.join(t)
	if t.Inherits.Node != t.Node {
		t.Inherits = object.Inheritance{}
	}
	leavesWriterBehind := before != nil && before.Node != t.Node && needsHostToJudgeOverlap(p.draft.nodes, s, t)
	t.SoleWriter = soleWriter(p.draft.nodes, s, t) || t.Inherits.Node != "" || leavesWriterBehind

	if earlier := p.containers.runnableInstead(s, t); earlier != nil {
		p.containers.permitRun(earlier, t)
		t = earlier
	}
	p.draft.changed = true
	p.draft.hosts.Take(t)
	p.draft.data.Bind(s, t)
	p.draft.unended[t.Name] = append(p.draft.unended[t.Name], t)

	t.TakesNamesAddress = wantsNamesAddress(p.draft.nodes, s, t) && !p.gate.isAddressHeld(s, t)
	t.Gated = t.SoleWriter || t.TakesNamesAddress
	if t.Gated {
		p.draft.desire(t, swarm.TaskStateReady)
	}
	return t
}

// sharesNetwork reports whether two such tasks on one host would compete for their ports.
func sharesNetwork(t *object.Task) bool {
	return t.Options.SharesNetwork ||
		slices.ContainsFunc(t.Spec.Networks, func(n swarm.NetworkAttachmentConfig) bool { return n.Target == network.NetworkHost })
}

// pick returns the node for a task, or else why it waits.
func (p *placer) pick(s *object.Service, t *object.Task) (node string, code object.Wait, waiting string) {
	if p.draft.settings.Rehearsal && volumebinding.MountsFileServer(s, p.draft.nodeList) {
		return "", object.WaitData, schedule.Unsuitable("this cluster is a rehearsal, which mounts nothing from file servers")
	}

	tied, waiting := p.joins.joinable(t)
	if waiting != "" {
		return "", object.WaitJoined, waiting
	}
	if tied == nil {
		tied = p.joins.sharedHosts(s, t)
	}

	v := p.draft.data.Where(s, t, p.draft.age(t))
	switch {
	case v.Held:
		return "", object.WaitHold, schedule.Unsuitable(v.Wait)
	case v.Wait != "":
		return "", object.WaitData, schedule.Unsuitable(v.Wait)
	case v.Later > 0:
		p.draft.replanAfter(v.Later)
		return "", "", ""
	case t.For != "":
		if waiting = p.draft.hosts.Fits(t, t.For); waiting != "" {
			return "", object.WaitHost, waiting
		}
		return t.For, "", ""
	}

	v.Rivals = p.otherMembersByNode(s)
	v.Choose = p.withProject(s)
	if p.shouldEvacuate(s, p.draft.tasks[t.Replaces]) {
		v.Limits = excluding(v.Limits, s.Evacuate)
	}
	if host, exists := p.draft.nodes[p.inheritanceHost(s, t)]; exists && tied == nil && (v.Allow == nil || v.Allow(host)) {
		if why := p.draft.hosts.Fits(t, host.ID); why != "" {
			return "", object.WaitHost, schedule.Unsuitable(fmt.Sprintf("its anonymous volumes are on %s: %s; to start without them, run "+
				"`minictl service update --label-add %s %s`", host.Name(), why, volumebinding.AnywhereLabel, s.Spec.Name))
		}
		v.Limits = within(v.Limits, []string{host.ID})
	}
	if s.MoveTo != "" {
		v.Rank = func(n object.Node) int { return first(n.ID == s.MoveTo, true) }
	}
	if v.Rank == nil {
		if node = p.placeWithContainer(s, t, within(v.Limits, tied)); node != "" {
			return node, "", ""
		}
		v.Rank = p.stay(s, t)
	}
	if p.draft.tasks[t.Replaces] == nil && s != p.rebalancing && volumebinding.ExpectsFilesOfHome(s, t) {
		v.Rank = preferHost(v.Rank, p.stacks.stackOf(s).Home)
	}
	if node, waiting = p.draft.hosts.Place(t, within(v.Limits, tied)); node != "" {
		return node, "", ""
	}

	code, why := object.WaitData, v.Explain(func(node string) string { return p.draft.hosts.Fits(t, node) })
	fitsElsewhere := func(n object.Node) bool { return p.draft.hosts.Fits(t, n.ID) == "" && (v.Allow == nil || v.Allow(n)) }
	if len(tied) > 0 && slices.ContainsFunc(p.draft.nodeList, fitsElsewhere) {
		code, why = object.WaitJoined, p.joins.explainTie(s, t, p.draft.nodes[tied[0]], v)
	}
	if t.WaitsFor == object.WaitHold && isPinnedAwayFromData(p.draft.data, s) {
		code = object.WaitHold // a move ends only when the pin has followed the data, and requests must wait until then
	}
	if why != "" {
		return "", code, schedule.Unsuitable(why)
	}
	return "", object.WaitHost, waiting
}

func isPinnedAwayFromData(data *volumebinding.Table, s *object.Service) bool {
	pinned := volumebinding.PinnedHost(s.Spec)
	hosts := data.DataHosts(s.Spec.Name)
	return pinned != "" && len(hosts) == 1 && hosts[0] != pinned
}

// preferHost returns a ranking in which the named host wins the ties of rank, which may be nil.
func preferHost(rank func(object.Node) int, name string) func(object.Node) int {
	return func(n object.Node) int {
		tieBreak := first(n.Name() == name, true)
		if rank == nil {
			return tieBreak
		}
		return 2*rank(n) + tieBreak
	}
}

// stay ranks the predecessor's host first if other hosts may lack something: the files behind a bind mount, a device,
// or whatever made the last attempt fail.
func (p *placer) stay(s *object.Service, t *object.Task) func(object.Node) int {
	before := p.draft.tasks[t.Replaces]
	local := volumebinding.MountsHostPath(t) || t.Options.OfHost
	if before != nil && len(before.Remote) > 0 && needsHostToJudgeOverlap(p.draft.nodes, s, before) {
		local = true
	}
	if before == nil || s == p.rebalancing || !local && (len(t.Failures) == 0 || !running(before)) {
		return nil
	}
	return func(n object.Node) int { return first(n.ID == before.Node, true) }
}

// checkVolumes stops a task that must get off its volumes, and tells the others which ones are theirs.
func (p *placer) checkVolumes(s *object.Service, t *object.Task) {
	if !live(t) || t.Node == "" {
		return
	}
	if why := p.draft.data.Displaced(s, t); why != "" && !p.stopsLater(s, t) {
		t.Displaced = true
		p.draft.end(t, why)
		return
	}
	if t.Gated && !released(t) && len(t.Volumes) == 0 && p.reach.unreachable(t) { // there is no data to wait for yet
		t.Displaced = true
		p.draft.end(t, "its host does not respond")
		return
	}

	if remote := volumebinding.Remote(t, p.draft.nodes[t.Node]); len(remote) > 0 && !slices.Equal(remote, t.Remote) {
		t.Remote = remote
		p.draft.changed = true
	}
	if ids, _ := p.draft.data.Identities(s, t); !maps.Equal(ids, t.Volumes) {
		t.Volumes = ids
		p.draft.changed = true
	}
	if len(t.Volumes) > 0 && !t.SoleWriter { // it was assigned before its volumes were bound
		t.SoleWriter = true
		p.draft.changed = true
	}
}

// placeWithContainer places t on the host that has its replica's container, if the limits allow that. It returns that node, or "".
func (p *placer) placeWithContainer(s *object.Service, t *object.Task, limits schedule.Limits) string {
	earlier := p.containers.earlierContainer(s, t)
	if earlier == nil || s == p.rebalancing || schedule.HasFailedOften(t, earlier.Node) {
		return ""
	}
	node, _ := p.draft.hosts.Place(t, within(limits, []string{earlier.Node}))
	return node
}

// leaveFailingHost stops a replica that has never worked on its host, if another host has yet to be tried.
func (p *placer) leaveFailingHost(s *object.Service, sl *slot) {
	head := sl.head
	isSettled := sl.successor == nil && !sl.duplicates && !p.draft.outdated(s, head)
	mayMove := s.Spec.Mode.Global == nil && head.Rules().MaxAttempts == 0
	if !isSettled || !mayMove || head.Rests() || !schedule.HasNeverWorked(head) {
		return
	}
	if p.isLastBesideProject(s, head) { // it more likely waits for one of the other services, and would split the project for good
		return
	}

	trial := *head
	trial.Replaces = head.ID
	trial.StopsFor = object.StopNeverWorked
	trial.Failures = schedule.FailuresAfter(&trial)
	p.draft.hosts.Release(head)
	trial.Node, _, _ = p.pick(s, &trial)
	p.draft.hosts.Release(&trial)
	p.draft.hosts.Take(head)

	if trial.Node != "" && !schedule.HasFailedOften(&trial, trial.Node) {
		p.draft.endFor(head, object.StopNeverWorked)
	}
}
