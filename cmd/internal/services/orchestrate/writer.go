package orchestrate

import (
	"fmt"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// soleWriter reports whether a task must not run beside an earlier one of its replica, unless it StartsFirst. Such a task is always
// assigned as ready, so that only start lets it run.
func (p *plan) soleWriter(s *object.Service, t *object.Task) bool {
	o := t.Options
	return t.SoleWriter || s.Scheduled() || o.Exclusive || o.SharesData ||
		len(volumebinding.Local(t, p.nodes[t.Node])) > 0 || stopFirst(s) && len(volumebinding.Writable(t)) > 0
}

// needsHostToJudgeOverlap reports whether a task may start beside its predecessor only on the same host. No other host can see whether
// the predecessor runs a database on their volume of a file server.
func (p *plan) needsHostToJudgeOverlap(s *object.Service, t *object.Task) bool {
	return volumebinding.AsksStartFirst(s) && volumebinding.Single(&s.Spec) && len(volumebinding.Remote(t, p.nodes[t.Node])) > 0
}

// disown stops the task of a host that is down, once its address has gone to a successor. It would otherwise be the one to
// stay when that host returns.
func (p *plan) disown(sl *slot) {
	if gone := sl.unreachable; gone != nil && released(sl.head) && sl.head.HasOwnAddresses() {
		p.end(gone, "its address has moved to another host")
	}
}

// released reports whether a task's host may have been told to start it, perhaps by a leader whose writes were lost.
func released(t *object.Task) bool {
	return t.Node != "" && (t.Desired != swarm.TaskStateReady && !t.Gated || object.Rank(t.State()) > object.Rank(swarm.TaskStateReady))
}

// predecessor returns a task that must end before t starts, or nil. It goes by the service's name, because the tasks of a
// removed service can outlast its redeployment.
func (p *plan) predecessor(s *object.Service, t *object.Task) *object.Task {
	sole := p.soleWriter(s, t)
	for _, o := range p.unended[t.Name] {
		sibling := o.Slot != t.Slot && o.Desired != swarm.TaskStateShutdown && o.Desired != swarm.TaskStateRemove && o.Service == t.Service
		if o == t || sibling || o.Ended() || !released(o) {
			continue
		}
		if t.StartsFirst && o.Node == t.Node && o.Service == t.Service {
			continue // that host knows whether o runs a database, and then holds t back
		}
		if sole && p.writesBeside(s, t, o) && !p.outlived(t, o) || !sole && p.stopsBefore(s, t, o) {
			return o
		}
	}
	return p.formerWriter(s, t)
}

// formerWriter returns another service's task that is being removed, and may still write, from another host, to one of t's
// volumes on a server. On one host, its storage sees to that.
func (p *plan) formerWriter(s *object.Service, t *object.Task) *object.Task {
	remote := volumebinding.Remote(t, p.nodes[t.Node])
	if len(remote) == 0 || !p.soleWriter(s, t) {
		return nil
	}

	for _, o := range p.sorted() {
		if o.Name == t.Name || o.Node == t.Node || o.Desired != swarm.TaskStateRemove || o.Ended() || !released(o) {
			continue
		}
		shares := slices.ContainsFunc(volumebinding.Remote(o, p.nodes[o.Node]), func(name string) bool { return slices.Contains(remote, name) })
		if shares && (!p.unreachable(o) || volumebinding.Single(&s.Spec) && !volumebinding.HasDisposableData(&s.Spec) && !p.exists(o.Service)) {
			return o
		}
	}
	return nil
}

func (p *plan) exists(service string) bool {
	return slices.ContainsFunc(p.services, func(s *object.Service) bool { return s.ID == service })
}

// outlived reports whether o is a worker's task, and its replica has been allowed to start on another host since. If o runs again,
// that is only the worker's word, which must not hold up t.
func (p *plan) outlived(t, o *object.Task) bool {
	if !p.nodes[o.Node].Worker || o.Node == t.Node || o.Wanted() || o.Slot == 0 {
		return false
	}

	for _, later := range p.tasks {
		cleared := later.SoleWriter && !later.Gated && later.Node != "" && later.Node != o.Node
		if cleared && later.Service == o.Service && later.Slot == o.Slot && object.Older(o, later) < 0 {
			return true
		}
	}
	return false
}

func sameSlot(s *object.Service, t, o *object.Task) bool {
	return t.Slot == o.Slot && (t.Slot > 0 || s.Spec.Mode.ReplicatedJob != nil || t.Node == o.Node)
}

// writesBeside reports whether o may still write to the data of t, a sole writer. No timeout ends this wait.
func (p *plan) writesBeside(s *object.Service, t, o *object.Task) bool {
	n, same := p.nodes[o.Node], sameSlot(s, t, o)
	switch {
	case s.Scheduled(): // its work is not done twice at a time, wherever that has its effect
		return same || o.Service != t.Service || !current(s, o)
	case !same && !volumebinding.Single(&s.Spec):
		return o.Node == t.Node && !o.Wanted() &&
			slices.ContainsFunc(volumebinding.Local(t, n), func(name string) bool { return slices.Contains(volumebinding.Local(o, n), name) })
	case o.Node == t.Node:
		return true
	case !same && !volumebinding.MountsHostPath(o) && len(volumebinding.Remote(o, n)) == 0: // it has a copy of its own
		return false
	case !p.unreachable(o):
		return true
	case same && t.HasOwnAddresses() && n.Status.State != swarm.NodeStateDown: // o runs on with the same addresses
		return true
	case volumebinding.HasDisposableData(&s.Spec) || !volumebinding.Single(&s.Spec) && !volumebinding.PerSlot(t): // replicas that share data expect other writers
		return false
	}

	// Without its daemon a container runs on. A host that seems down may be only cut off, and still reach a file server.
	return n.Status.State != swarm.NodeStateDown || len(volumebinding.Remote(o, n)) > 0
}

// stopsBefore reports whether t, which has no data, waits for o to stop. It does not wait for a host that has not even
// acknowledged the order.
func (p *plan) stopsBefore(s *object.Service, t, o *object.Task) bool {
	isOfSameService := o.Service == t.Service || len(t.Addresses) > 0 // a service that is created again gets its addresses back
	if !isOfSameService || !sameSlot(s, t, o) || o.Wanted() || p.unreachable(o) {
		return false
	}
	if o.Status.Down != "" || !p.nodes[o.Node].Identifies || !prepared(t) { // older releases do not acknowledge
		return true
	}

	wait := answerTimeout - p.since(t)
	p.replanAfter(wait)
	return wait > 0
}

// explainWait says why a task waits for its predecessor, unless that is simply being stopped.
func (p *plan) explainWait(t, before *object.Task) string {
	n := p.nodes[before.Node]
	text := fmt.Sprintf("task %s may still write to the same data on %s", before.ID, n.Name())
	if t.Scheduled() {
		text = fmt.Sprintf("task %s may still run on %s", before.ID, n.Name())
	} else if t.Options.Exclusive && len(volumebinding.Writable(t)) == 0 {
		text = fmt.Sprintf("task %s may still have the same name or address on %s", before.ID, n.Name())
	}

	switch {
	case n.Status.State == swarm.NodeStateDown:
		return fmt.Sprintf("%s, which is down; once that host is switched off, `minictl node rm %s` lets this task start", text, n.Name())
	case n.Status.State != swarm.NodeStateReady:
		return text + ", whose daemon is down; start that daemon"
	case before.Name != t.Name:
		return text + ", for service " + before.Name
	case before.Status.Down != "" || !n.Identifies:
		return ""
	}

	if wait := answerTimeout - p.since(t); wait > 0 {
		p.replanAfter(wait)
		return ""
	}
	return text + ", which does not stop it; is its disk full, or is it cut off from the leader?"
}
