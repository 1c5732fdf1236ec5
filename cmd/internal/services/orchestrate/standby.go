package orchestrate

import (
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// A page of one release cannot load its scripts from another, so one release at a time serves a service's routes. The tasks of any
// other release are on standby.
//
// An update starts its new tasks on standby, and the old tasks keep running. Once enough new tasks are ready, one plan takes them off
// standby and puts the old tasks on it. The proxies see that change together.

// maxSessionGrace limits how long old tasks keep their sticky sessions, because the update lasts as long.
const maxSessionGrace = time.Minute

// routeSwitch decides which release serves a service's routes.
type routeSwitch struct {
	draft     *draft
	router    *router
	reach     *reachability
	evictions *evictions
}

// switchesRoutes reports whether the service's update switches its routes at once.
func (rs *routeSwitch) switchesRoutes(s *object.Service) bool {
	return !isJob(s) && len(rs.router.routedPorts(s)) > 0 && hasDefaultPace(s)
}

// assignStandby decides which of the service's tasks are on standby. tolerated is the number of new tasks that have failed without
// ending the update.
func (rs *routeSwitch) assignStandby(s *object.Service, slots []*slot, tolerated int) {
	// A global service has no slot on a paused node, but a task.
	var current, old, replaced []*object.Task
	for _, t := range rs.draft.unended[s.Spec.Name] {
		switch {
		case t.Service != s.ID || !live(t) || rs.draft.tasks[t.ID] != t:
		case !rs.draft.isOfOtherRelease(s, t):
			current = append(current, t)
		case t.OnStandby():
			replaced = append(replaced, t)
		default:
			old = append(old, t)
		}
	}

	if !rs.switchesRoutes(s) {
		rs.setStandby(current, false)
		return
	}

	ready := rs.draft.countServing(current)
	isSwitched := ready > 0 && ready+tolerated >= rs.draft.countServing(headsAmong(old, slots))
	if s.Update != nil && s.Update.State == swarm.UpdateStatePaused {
		// The release has failed. It keeps the routes only if it has them, and has more tasks than the release before.
		if earlier := newestRelease(replaced); len(old) == 0 && rs.draft.countServing(earlier) >= max(ready, 1) {
			old = earlier
		}
		isSwitched = ready > 0 && rs.draft.countServing(old) == 0
	}

	isSwitched = isSwitched || len(old) == 0
	rs.setStandby(current, !isSwitched)
	rs.setStandby(old, isSwitched)
}

func headsAmong(tasks []*object.Task, slots []*slot) (heads []*object.Task) {
	for _, sl := range slots {
		if slices.Contains(tasks, sl.head) {
			heads = append(heads, sl.head)
		}
	}
	return heads
}

// newestRelease returns those of the tasks that have the highest version.
func newestRelease(tasks []*object.Task) []*object.Task {
	var version uint64
	for _, t := range tasks {
		version = max(version, t.Version)
	}
	return slices.DeleteFunc(slices.Clone(tasks), func(t *object.Task) bool { return t.Version != version })
}

func (rs *routeSwitch) setStandby(tasks []*object.Task, on bool) {
	for _, t := range tasks {
		if t.OnStandby() == on {
			continue
		}
		t.StandbySince = time.Time{}
		if on {
			t.StandbySince = rs.draft.now
		}
		rs.draft.changed = true
	}
}

// isStillNeeded reports whether a slot's head keeps running, although its successor is ready.
func (rs *routeSwitch) isStillNeeded(s *object.Service, sl *slot) bool {
	if _, isLeaving := rs.evictions.leaving[sl.head.ID]; isLeaving || !rs.draft.serves(sl.head) || rs.reach.lacksRoom[s.ID] {
		return false
	}
	if !sl.head.OnStandby() {
		return sl.successor.OnStandby()
	}
	if !hasStickyRoute(s) {
		return false
	}

	// Sticky sessions get the same time to end as open requests. Another leader's clock may have been ahead.
	left := min(sl.head.Grace(), maxSessionGrace) - rs.draft.now.Sub(sl.head.StandbySince).Abs()
	rs.draft.replanAfter(left)
	return left > 0
}

func hasStickyRoute(s *object.Service) bool {
	routes, _ := api.Routes(s.Spec.Labels) // the API refuses bad ones
	return slices.ContainsFunc(routes, func(r api.Route) bool { return r.Sticky })
}

// startsAllAtOnce reports whether an update may start all successors that can run beside their predecessors.
func (rs *routeSwitch) startsAllAtOnce(s *object.Service, slots []*slot) bool {
	return rs.switchesRoutes(s) && rs.draft.hasProvenRelease(s, slots)
}

// startsBeside reports whether a successor, which may be nil, is certain to start without stopping its predecessor.
func (rs *routeSwitch) startsBeside(t *object.Task) bool {
	if t == nil || t.Node == "" || t.Desired != swarm.TaskStateRunning || t.SharesStorage() {
		return false
	}
	predecessor := rs.draft.tasks[t.Replaces]
	return predecessor != nil && live(predecessor)
}
