package snapshot

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/cmd/internal/transfer/retention"
)

// A handover passes the snapshots that one host stores on to other hosts, before that host is retired. This file decides where
// they go. Its view must list all snapshots of all volumes.

// handover is the plan for the snapshots of one volume, with the other volumes that are in them.
type handover struct {
	api.CopyHandover
	lineage   lineage
	target    object.Node
	snapshots []object.Snapshot // the oldest first; one entry for each, of the volume with the lineage
}

// handoverPlanner decides where the snapshots of one host go.
type handoverPlanner struct {
	view         *view
	from         object.Node
	destinations map[string]string // by volume name, the host to which the volume is about to move
}

// plans returns a plan for each volume that has snapshots on the host, or whose next snapshots would go there.
func (h handoverPlanner) plans() []*handover {
	var plans []*handover
	planFor := func(l lineage, obstacle string) *handover {
		i := slices.IndexFunc(plans, func(p *handover) bool { return p.lineage == l && (p.target.ID == "") == (obstacle != "") })
		if i >= 0 {
			return plans[i]
		}
		plan := &handover{CopyHandover: api.CopyHandover{Volumes: []string{l.name}, Obstacle: obstacle}, lineage: l}
		plans = append(plans, plan)
		return plan
	}

	for _, parts := range slices.Backward(h.view.wholeSnapshotsOn(h.from)) {
		snap := h.leadingPart(parts)
		isTrusted := h.mayLeave(parts)
		if !isTrusted && snap.Source == h.from.Name() && !retention.StaysUntilRemoved(snap) {
			// These are by-products of the worker's own volumes, which an evacuation moves.
			continue
		}

		target, obstacle := h.handoverTarget(lineageOf(snap), h.destinations[snap.Volume], parts)
		if !isTrusted {
			obstacle = h.from.Name() + " is a worker that no schedule names or that constraints exclude, so other hosts do not take its word for them"
		} else if snap.Incomplete && obstacle == "" {
			obstacle = "they are damaged"
		}
		plan := planFor(lineageOf(snap), obstacle)
		if obstacle == "" {
			plan.target = target
		}
		plan.add(snap)
	}

	for _, name := range slices.Sorted(maps.Keys(h.view.schedules)) {
		isPlanned := slices.ContainsFunc(plans, func(p *handover) bool { return p.lineage.name == name && p.target.ID != "" })
		if isPlanned {
			continue
		}
		inst, _ := h.view.findInstance(name, "") // the volume need not exist yet
		l := newLineage(name, inst.ID)
		target, obstacle := h.handoverTarget(l, h.destinations[name], nil)
		hasNoOtherChoice := h.view.schedules[name].BackupHost == "" && !h.from.Worker && h.isOwnHostForLackOfAnother(l, h.destinations[name], target)
		if h.view.schedules[name].BackupHost == h.from.ID || hasNoOtherChoice {
			planFor(l, obstacle).target = target
		}
	}

	for _, plan := range plans {
		h.completeHandover(plan, h.destinations[plan.lineage.name])
	}
	return plans
}

// add makes a snapshot part of the plan. It does not count if the target has it already.
func (p *handover) add(snap object.Snapshot) {
	p.snapshots = append(p.snapshots, snap)
	for _, name := range snap.With {
		if !slices.Contains(p.Volumes, name) {
			p.Volumes = append(p.Volumes, name)
		}
	}
	if slices.ContainsFunc(p.target.Snapshots, func(stored object.Snapshot) bool { return stored.ID == snap.ID }) {
		return
	}
	p.Count++
	if snap.Reason == api.CopyManual {
		p.Manual++
	}
}

// completeHandover fills in what a plan says to the user.
func (h handoverPlanner) completeHandover(plan *handover, destination string) {
	name := plan.lineage.name
	if plan.Obstacle != "" {
		if plan.Count > 0 {
			plan.Obstacle += fmt.Sprintf(". Export what you need, and remove them: minictl volume copies rm %s --from %s", name, h.from.Name())
		}
		return
	}

	plan.To = plan.target.Name()
	plan.IsOwnHost = h.isOwnHostForLackOfAnother(plan.lineage, destination, plan.target)
	if sched := h.view.schedules[name]; sched != nil {
		plan.EndsNaming = sched.BackupHost == h.from.ID
		plan.Scheduled = plan.EndsNaming || !sched.Local
		plan.Stack = sched.Stack
	} else {
		plan.Scheduled = h.view.scheduleOrDefault(h.futureInstance(plan.lineage, "")) != nil
	}
}

// isOwnHostForLackOfAnother reports whether target is the volume's own host, which gets snapshots only if no other host can.
func (h handoverPlanner) isOwnHostForLackOfAnother(l lineage, destination string, target object.Node) bool {
	return target.ID != "" && target.ID == h.futureInstance(l, destination).node.ID
}

// wholeSnapshotsOn returns a host's snapshots, the newest first. Each has one part for each of its volumes.
func (v *view) wholeSnapshotsOn(host object.Node) (all [][]object.Snapshot) {
	indexOf := map[string]int{}
	for _, part := range v.snapshotsWhere(func(n object.Node, _ object.Snapshot) bool { return n.ID == host.ID }) {
		i, isListed := indexOf[part.ID]
		if !isListed {
			i = len(all)
			indexOf[part.ID] = i
			all = append(all, nil)
		}
		all[i] = append(all[i], part)
	}
	return all
}

// leadingPart returns the part of a snapshot whose volume decides where the snapshot goes: the first with a schedule, if any.
func (h handoverPlanner) leadingPart(parts []object.Snapshot) object.Snapshot {
	i := slices.IndexFunc(parts, func(part object.Snapshot) bool { return h.view.schedules[part.Volume] != nil })
	return parts[max(i, 0)]
}

// mayLeave reports whether to believe a host about a snapshot as far as a manager would be believed, once that stores it. A worker
// must have been chosen for each volume in the snapshot, or for one that is copied together with it. A restore would
// refuse the snapshot of a worker that the services' constraints exclude, so that one stays too.
func (h handoverPlanner) mayLeave(parts []object.Snapshot) bool {
	var chosen []string
	for _, part := range parts {
		sched := h.view.schedules[part.Volume]
		hadTheVolume := sched != nil && sched.Local // its services may be pinned to their new host by now
		if h.from.Worker && !hadTheVolume && h.view.serviceForbiddingCopies(h.from, h.view.bindingsOf(lineageOf(part))) != nil {
			return false
		}
		if h.view.isChosenBackupHost(h.from, part.Volume) {
			chosen = append(chosen, part.Volume)
			chosen = append(chosen, h.view.volumeGroup(h.futureInstance(lineageOf(part), ""))...)
		}
	}
	return !slices.ContainsFunc(parts, func(part object.Snapshot) bool { return !slices.Contains(chosen, part.Volume) })
}

// futureInstance returns the volume of a lineage, as it will be after its move to destination, if that is set. It has no node if only
// snapshots are left of it.
func (h handoverPlanner) futureInstance(l lineage, destination string) instance {
	var inst instance
	inst.Name = l.name
	inst.ID = l.id
	for _, candidate := range h.view.instances() {
		if candidate.lineage() == l && (inst.node.ID == "" || h.view.isBound(candidate)) {
			inst = candidate
		}
	}
	if destination != "" {
		inst.node = h.view.nodeByName(destination)
	}
	return inst
}

// handoverTarget returns the host that would store a volume's next snapshot if from were gone, or else why there is none.
func (h handoverPlanner) handoverTarget(l lineage, destination string, parts []object.Snapshot) (_ object.Node, obstacle string) {
	inst := h.futureInstance(l, destination)
	remaining := *h.view
	remaining.Nodes = xslices.Filter(h.view.Nodes, func(host object.Node) bool {
		return host.ID != h.from.ID && host.Spec.Availability != swarm.NodeAvailabilityDrain
	})

	// A local schedule is no reason to bring the snapshots that another host has kept to the volume's own.
	sched := h.view.scheduleOfLineage(l)
	if sched == nil || sched.Local || !remaining.HasNode(sched.BackupHost) {
		sched = &object.Schedule{}
	}
	target, err := remaining.backupHostFor(inst, sched)
	for _, part := range parts {
		err = cmp.Or(err, h.view.checkBackupHost(target, h.futureInstance(lineageOf(part), destination)))
	}

	switch {
	case err != nil:
		return object.Node{}, apierror.Sentence(err)
	case !remaining.HasNode(target.ID):
		return object.Node{}, "no other manager can keep them"
	case !transfer.IsUp(target):
		return object.Node{}, "they belong on " + target.Name() + ", which is down"
	}
	return target, ""
}
