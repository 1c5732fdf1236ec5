package orchestrate

import (
	"maps"
	"slices"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// place assigns t, which replaces before. With startFirst it looks for room for both. Otherwise, or if that fails, t
// may reuse the resources of before, and waits for it to end.
func (p *plan) place(s *object.Service, t, before *object.Task, startFirst bool) {
	if volumebinding.PinnedHost(s.Spec) != "" && t.Version == s.Version {
		t.Spec.Placement = s.Spec.TaskTemplate.Placement // a pin changes without an update
	}

	node, code, waiting := "", object.Wait(""), ""
	if startFirst || before == nil {
		node, code, waiting = p.pick(s, t)
	}

	beside := before == nil || before.Ended() || node != "" && (node != before.Node || !sharesNetwork(t))
	if node == "" && before != nil {
		p.hosts.Release(before)
		node, code, waiting = p.pick(s, t)
		p.hosts.Take(before)
	}

	p.wait(t, code, waiting)
	if node == "" || !startFirst && p.awaitsOwnContainer(s, t, node) {
		return
	}

	t.Node, t.For = node, ""
	t.Lasting = p.mayLast(t)
	p.changed = true
	p.hosts.Take(t)
	p.data.Bind(s, t)
	p.join(t)
	p.unended[t.Name] = append(p.unended[t.Name], t)
	t.SoleWriter = p.soleWriter(s, t)
	if startFirst && beside && before != nil && before.Node == node {
		hasStorage := t.SoleWriter || len(volumebinding.Writable(t)) > 0
		t.StartsFirst = hasStorage && p.CanStartFirst && volumebinding.AsksStartFirst(s)
	}
	if before != nil && before.Node != node && p.needsHostToJudgeOverlap(s, t) {
		t.SoleWriter = true
	}
	t.TakesNamesAddress = p.wantsNamesAddress(s, t) && !p.isAddressHeld(s, t)
	if t.Gated = t.SoleWriter || t.TakesNamesAddress; t.Gated || !beside {
		p.desire(t, swarm.TaskStateReady)
	}
}

// sharesNetwork reports whether two such tasks on one host would compete for their ports.
func sharesNetwork(t *object.Task) bool {
	return t.Options.SharesNetwork ||
		slices.ContainsFunc(t.Spec.Networks, func(n swarm.NetworkAttachmentConfig) bool { return n.Target == network.NetworkHost })
}

// pick returns the node for a task, or else why it waits.
func (p *plan) pick(s *object.Service, t *object.Task) (node string, code object.Wait, waiting string) {
	if p.Settings.Rehearsal && volumebinding.MountsFileServer(s, p.Nodes) {
		return "", object.WaitData, schedule.Unsuitable("this cluster is a rehearsal, which mounts nothing from file servers")
	}

	tied, waiting := p.joinable(t)
	if waiting != "" {
		return "", object.WaitJoined, waiting
	}
	if tied == nil {
		tied = p.sharedHosts(s, t)
	}

	v := p.data.Where(s, t, p.age(t))
	switch {
	case v.Held:
		return "", object.WaitHold, schedule.Unsuitable(v.Wait)
	case v.Wait != "":
		return "", object.WaitData, schedule.Unsuitable(v.Wait)
	case v.Later > 0:
		p.replanAfter(v.Later)
		return "", "", ""
	case t.For != "":
		if waiting = p.hosts.Fits(t, t.For); waiting != "" {
			return "", object.WaitHost, waiting
		}
		return t.For, "", ""
	}

	v.Avoid = volumebinding.OtherMembers(s, p.services)
	if p.shouldEvacuate(s, p.tasks[t.Replaces]) {
		v.Limits = excluding(v.Limits, s.Evacuate)
	}
	if v.Rank == nil {
		if node = p.placeWithContainer(s, t, within(v.Limits, tied)); node != "" {
			return node, "", ""
		}
		v.Rank = p.stay(s, t)
	}
	if node, waiting = p.hosts.Place(t, within(v.Limits, tied)); node != "" {
		return node, "", ""
	}

	code, why := object.WaitData, v.Explain(func(node string) string { return p.hosts.Fits(t, node) })
	fitsElsewhere := func(n object.Node) bool { return p.hosts.Fits(t, n.ID) == "" && (v.Allow == nil || v.Allow(n)) }
	if len(tied) > 0 && slices.ContainsFunc(p.Nodes, fitsElsewhere) {
		code, why = object.WaitJoined, p.explainTie(s, t, p.nodes[tied[0]], v)
	}
	if t.WaitsFor == object.WaitHold && p.isPinnedAwayFromData(s) {
		code = object.WaitHold // a move ends only when the pin has followed the data, and requests must wait until then
	}
	if why != "" {
		return "", code, schedule.Unsuitable(why)
	}
	return "", object.WaitHost, waiting
}

func (p *plan) isPinnedAwayFromData(s *object.Service) bool {
	pinned := volumebinding.PinnedHost(s.Spec)
	hosts := p.data.DataHosts(s.Spec.Name)
	return pinned != "" && len(hosts) == 1 && hosts[0] != pinned
}

// stay ranks the predecessor's host first if other hosts may lack something: the files behind a bind mount, a device,
// or whatever made the last attempt fail.
func (p *plan) stay(s *object.Service, t *object.Task) func(object.Node) int {
	before := p.tasks[t.Replaces]
	local := volumebinding.MountsHostPath(t) || t.Options.OfHost
	if before != nil && len(before.Remote) > 0 && p.needsHostToJudgeOverlap(s, before) {
		local = true
	}
	if before == nil || s == p.rebalancing || !local && (len(t.Failures) == 0 || !running(before)) {
		return nil
	}
	return func(n object.Node) int { return first(n.ID == before.Node, true) }
}

// checkVolumes stops a task that must get off its volumes, and tells the others which ones are theirs.
func (p *plan) checkVolumes(s *object.Service, t *object.Task) {
	if !live(t) || t.Node == "" {
		return
	}
	if why := p.data.Displaced(s, t); why != "" && !p.stopsLater(s, t) {
		t.Displaced = true
		p.end(t, why)
		return
	}
	if t.Gated && !released(t) && len(t.Volumes) == 0 && p.unreachable(t) { // there is no data to wait for yet
		t.Displaced = true
		p.end(t, "its host does not respond")
		return
	}

	if remote := volumebinding.Remote(t, p.nodes[t.Node]); len(remote) > 0 && !slices.Equal(remote, t.Remote) {
		t.Remote = remote
		p.changed = true
	}
	if ids, _ := p.data.Identities(s, t); !maps.Equal(ids, t.Volumes) {
		t.Volumes = ids
		p.changed = true
	}
}
