package orchestrate

import (
	"fmt"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// startGate holds a task back while an earlier task may still use its data or its addresses.
type startGate struct {
	draft *draft
	reach *reachability
}

// soleWriter reports whether a task must not run beside an earlier one of its replica, unless it SharesStorage. Such a task is always
// assigned as ready, so that only start lets it run.
func soleWriter(nodes map[string]object.Node, s *object.Service, t *object.Task) bool {
	o := t.Options
	return t.SoleWriter || s.Scheduled() || o.Exclusive || o.SharesData ||
		len(volumebinding.Local(t, nodes[t.Node])) > 0 || stopFirst(s) && len(volumebinding.Writable(t)) > 0
}

// needsHostToJudgeOverlap reports whether a task may start beside its predecessor only on the same host. No other host can see whether
// the predecessor runs a database on their volume of a file server.
func needsHostToJudgeOverlap(nodes map[string]object.Node, s *object.Service, t *object.Task) bool {
	return volumebinding.AsksStartFirst(s) && volumebinding.Single(&s.Spec) && len(volumebinding.Remote(t, nodes[t.Node])) > 0
}

// disown stops the task of a host that is down, once its address has gone to a successor. It would otherwise be the one to
// stay when that host returns.
func (g *startGate) disown(sl *slot) {
	if gone := sl.unreachable; gone != nil && released(sl.head) && sl.head.HasOwnAddresses() {
		g.draft.end(gone, "its address has moved to another host")
	}
}

// released reports whether a task's host may have been told to start it, perhaps by a leader whose writes were lost.
func released(t *object.Task) bool {
	return t.Node != "" && (t.Desired != swarm.TaskStateReady && !t.Gated || object.Rank(t.State()) > object.Rank(swarm.TaskStateReady))
}

// predecessor returns a task that must end before t starts, or nil. It goes by the service's name, because the tasks of a
// removed service can outlast its redeployment.
func (g *startGate) predecessor(s *object.Service, t *object.Task) *object.Task {
	sole := soleWriter(g.draft.nodes, s, t)
	for _, o := range g.draft.unended[t.Name] {
		sibling := o.Slot != t.Slot && o.Desired != swarm.TaskStateShutdown && o.Desired != swarm.TaskStateRemove && o.Service == t.Service
		if o == t || sibling || o.Ended() || !released(o) {
			continue
		}
		if t.SharesStorage() && o.Node == t.Node && o.Service == t.Service {
			continue // that host knows whether o runs a database, and then holds t back
		}
		if sole && g.writesBeside(s, t, o) && !g.outlived(t, o) || !sole && g.stopsBefore(s, t, o) {
			return o
		}
	}
	return g.formerWriter(s, t)
}

// formerWriter returns another service's task that is being removed, and may still write, from another host, to one of t's
// volumes on a server. On one host, its storage sees to that.
func (g *startGate) formerWriter(s *object.Service, t *object.Task) *object.Task {
	remote := volumebinding.Remote(t, g.draft.nodes[t.Node])
	if len(remote) == 0 || !soleWriter(g.draft.nodes, s, t) {
		return nil
	}

	for _, o := range g.draft.sorted() {
		if o.Name == t.Name || o.Node == t.Node || o.Desired != swarm.TaskStateRemove || o.Ended() || !released(o) {
			continue
		}
		shares := slices.ContainsFunc(volumebinding.Remote(o, g.draft.nodes[o.Node]), func(name string) bool { return slices.Contains(remote, name) })
		needsOnlyWriter := volumebinding.Single(&s.Spec) && !volumebinding.HasDisposableData(&s.Spec)
		if shares && (!g.reach.unreachable(o) || needsOnlyWriter && !serviceExists(g.draft.services, o.Service)) {
			return o
		}
	}
	return nil
}

func serviceExists(services []*object.Service, service string) bool {
	return slices.ContainsFunc(services, func(s *object.Service) bool { return s.ID == service })
}

// outlived reports whether o is a worker's task, and its replica has been allowed to start on another host since. If o runs again,
// that is only the worker's word, which must not hold up t.
func (g *startGate) outlived(t, o *object.Task) bool {
	if !g.draft.nodes[o.Node].Worker || o.Node == t.Node || o.Wanted() || o.Slot == 0 {
		return false
	}

	for _, later := range g.draft.tasks {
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
func (g *startGate) writesBeside(s *object.Service, t, o *object.Task) bool {
	n, same := g.draft.nodes[o.Node], sameSlot(s, t, o)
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
	case !g.reach.unreachable(o):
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
func (g *startGate) stopsBefore(s *object.Service, t, o *object.Task) bool {
	isOfSameService := o.Service == t.Service || len(t.Addresses) > 0 // a service that is created again gets its addresses back
	if !isOfSameService || !sameSlot(s, t, o) || o.Wanted() || g.reach.unreachable(o) {
		return false
	}
	if o.Status.Down != "" || !prepared(t) {
		return true
	}

	wait := answerTimeout - g.draft.since(t)
	g.draft.replanAfter(wait)
	return wait > 0
}

// explainWait says why a task waits for its predecessor, unless that is simply being stopped.
func (g *startGate) explainWait(t, before *object.Task) string {
	n := g.draft.nodes[before.Node]
	text := fmt.Sprintf("task %s may still write to the same data on %s", before.DockerID(), n.Name())
	if t.Scheduled() {
		text = fmt.Sprintf("task %s may still run on %s", before.DockerID(), n.Name())
	} else if t.Options.Exclusive && len(volumebinding.Writable(t)) == 0 {
		text = fmt.Sprintf("task %s may still have the same name or address on %s", before.DockerID(), n.Name())
	}

	switch {
	case n.Status.State == swarm.NodeStateDown:
		return fmt.Sprintf("%s, which is down; once that host is switched off, `minictl node rm %s` lets this task start", text, n.Name())
	case n.Status.State != swarm.NodeStateReady:
		return text + ", whose daemon is down; start that daemon"
	case before.Name != t.Name:
		return text + ", for service " + before.Name
	case before.Status.Down != "":
		return ""
	}

	if wait := answerTimeout - g.draft.since(t); wait > 0 {
		g.draft.replanAfter(wait)
		return ""
	}
	return text + ", which does not stop it; is its disk full, or is it cut off from the leader?"
}

// clear reports whether nothing stands in the way of an assigned task.
func (g *startGate) clear(s *object.Service, t *object.Task) bool {
	before := g.predecessor(s, t)
	if !soleWriter(g.draft.nodes, s, t) {
		// The leader can pass an address only to a container that exists.
		return before == nil && (!t.Gated || prepared(t))
	}
	if before != nil {
		g.draft.wait(t, object.WaitPredecessor, g.explainWait(t, before))
		return false
	}

	_, known := g.draft.data.Identities(s, t)
	return known && prepared(t)
}
