package orchestrate

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// A task can join the namespaces or volumes of another service's container, its lender. It runs on the lender's host, and is
// replaced when that container is. The lender in turn keeps to hosts on which the joiners of its own stack can run.

// joinTracker keeps joiners and their lenders together.
type joinTracker struct {
	draft *draft
	reach *reachability

	joiners map[string][]*object.Service // by the name of the service that they join, if that is of their stack
	lenders map[string][]*object.Task    // those that have a container, by service name
}

// survey finds the services that are joined, and their tasks.
func (jt *joinTracker) survey(tasks []*object.Task) {
	jt.joiners, jt.lenders = map[string][]*object.Service{}, map[string][]*object.Task{}
	for _, s := range jt.draft.services {
		for _, j := range s.Options.Joins {
			// One stack's deploy must not move another's service.
			if slices.ContainsFunc(jt.draft.services, func(lender *object.Service) bool {
				return lender.Spec.Name == j.Service && lender.Spec.Labels[api.LabelStack] == s.Spec.Labels[api.LabelStack]
			}) {
				jt.joiners[j.Service] = append(jt.joiners[j.Service], s)
			}
		}
	}

	for _, t := range tasks {
		if t.Status.Container != "" {
			jt.lenders[t.Name] = append(jt.lenders[t.Name], t)
		}
	}
}

// lends reports whether a task's container can be joined. It need not be ready: a VPN's published ports are its joiners'.
func (jt *joinTracker) lends(t *object.Task, j object.Join) bool {
	if live(t) {
		hasProcess := running(t) || t.State() == swarm.TaskStateStarting && t.Status.PID > 0
		return hasProcess || !j.Namespace && t.AwaitsRestart()
	}
	if j.Namespace || t.State() != swarm.TaskStateComplete || t.Desired == swarm.TaskStateRemove {
		return false
	}

	// A container that only holds volumes does so until another takes its place, or its data moves.
	i := slices.IndexFunc(jt.draft.services, func(s *object.Service) bool { return s.ID == t.Service })
	return i >= 0 && jt.draft.data.Displaced(jt.draft.services[i], t) == "" && !slices.ContainsFunc(jt.lenders[t.Name], func(o *object.Task) bool {
		return sameSlot(jt.draft.services[i], t, o) && object.Older(t, o) < 0
	})
}

// lenderOn returns the task on a node whose container t should join, or nil. It prefers the same slot, then one that is ready.
func (jt *joinTracker) lenderOn(node string, t *object.Task, j object.Join) *object.Task {
	all := slices.DeleteFunc(slices.Clone(jt.lenders[j.Service]), func(o *object.Task) bool {
		return o.Node != node || !jt.lends(o, j) || jt.reach.unreachable(o)
	})
	if len(all) == 0 {
		return nil
	}

	return slices.MinFunc(all, func(a, b *object.Task) int {
		return cmp.Or(first(a.Slot == t.Slot, b.Slot == t.Slot), first(running(a), running(b)), object.Older(b, a))
	})
}

// joinable returns the nodes that have all of t's lenders, or why there is none. Both are empty if t joins nothing.
func (jt *joinTracker) joinable(t *object.Task) (nodes []string, waiting string) {
	joins := t.Options.Joins
	if len(joins) == 0 {
		return nil, ""
	}

	nodes = slices.DeleteFunc(slices.Sorted(maps.Keys(jt.draft.nodes)), func(node string) bool { return t.For != "" && node != t.For })
	for i, j := range joins {
		nodes = slices.DeleteFunc(nodes, func(node string) bool { return jt.lenderOn(node, t, j) == nil })
		switch {
		case len(nodes) > 0:
		case i > 0:
			return nil, "it joins a container of service " + j.Service + ", which has none beside that of " + joins[0].Service
		case t.For != "":
			return nil, "it joins a container of service " + j.Service + ", which has none running on this host"
		default:
			return nil, "it joins a container of service " + j.Service + ", which has none running"
		}
	}
	return nodes, ""
}

// join tells a task that has just been assigned which containers it joins.
func (jt *joinTracker) join(t *object.Task) {
	for _, j := range t.Options.Joins {
		lender := jt.lenderOn(t.Node, t, j)
		joined := object.Joined{Container: lender.Status.Container}
		if j.Namespace {
			joined.PID = lender.Status.PID
		}

		if t.Joined == nil {
			t.Joined = map[string]object.Joined{}
		}
		t.Joined[j.Service] = joined
	}
}

// check stops a task whose lender is gone, or whose joiners cannot run on its host.
func (jt *joinTracker) check(s *object.Service, t *object.Task) {
	if !live(t) || t.Node == "" || jt.reach.unreachable(t) {
		return
	}

	for _, j := range t.Options.Joins {
		was := t.Joined[j.Service]
		if !slices.ContainsFunc(jt.lenders[j.Service], func(o *object.Task) bool {
			restarted := was.PID != 0 && o.Status.PID != 0 && was.PID != o.Status.PID
			return o.Node == t.Node && o.Status.Container == was.Container && !restarted && jt.lends(o, j)
		}) {
			t.Displaced = true
			jt.draft.end(t, "the container of service "+j.Service+" that it joined has ended")
			return
		}
	}

	takes := func(node string) bool { return !isJob(s) && jt.draft.hosts.Fits(t, node) == "" }
	if nodes := jt.sharedHosts(s, t); !slices.Contains(nodes, t.Node) && slices.ContainsFunc(nodes, takes) {
		t.Displaced = true
		jt.draft.end(t, "a service that joins its container cannot run on this host")
	}
}

// sharedHosts returns the nodes, up or down, that constraints and data leave to a single replica and to all of its joiners.
// It returns none if it has no joiners, or has itself to follow a lender.
func (jt *joinTracker) sharedHosts(s *object.Service, t *object.Task) (nodes []string) {
	joiners := jt.joiners[s.Spec.Name]
	if len(joiners) == 0 || !volumebinding.Single(&s.Spec) || len(s.Options.Joins) > 0 {
		return nil
	}

	suits := jt.suits(s, t.Slot)
	for _, joiner := range joiners {
		if r := joiner.Spec.Mode.Replicated; volumebinding.Single(&joiner.Spec) && (r == nil || r.Replicas == nil || *r.Replicas > 0) {
			theirs := jt.suits(joiner, append(jt.draft.data.Slots(joiner), 1)[0])
			suits = slices.DeleteFunc(suits, func(node string) bool { return !slices.Contains(theirs, node) })
		}
	}
	return suits
}

// suits returns the nodes that a replica's constraints and volumes allow.
func (jt *joinTracker) suits(s *object.Service, slot int) (nodes []string) {
	v := jt.draft.data.Where(s, volumebinding.Example(s, slot), math.MaxInt64)
	for _, n := range jt.draft.nodeList {
		if v.Wait == "" && meets(s, n) && (v.Allow == nil || v.Allow(n)) {
			nodes = append(nodes, n.ID)
		}
	}
	return nodes
}

// within narrows limits to some nodes, unless there are none.
func within(l schedule.Limits, nodes []string) schedule.Limits {
	if allow := l.Allow; len(nodes) > 0 {
		l.Allow = func(n object.Node) bool { return slices.Contains(nodes, n.ID) && (allow == nil || allow(n)) }
	}
	return l
}

// explainTie says why the node that a task is tied to does not take it.
func (jt *joinTracker) explainTie(s *object.Service, t *object.Task, n object.Node, v volumebinding.Verdict) string {
	why := jt.draft.hosts.Fits(t, n.ID)
	if v.Allow != nil && !v.Allow(n) {
		why = cmp.Or(why, "its volumes are on another host")
	}

	if joins := t.Options.Joins; len(joins) > 0 {
		return "it joins the container of service " + joins[0].Service + " on " + n.Name() + ": " + why
	}
	return "service " + jt.joiners[s.Spec.Name][0].Spec.Name + " joins its container, so it belongs on " + n.Name() + ": " + why
}
