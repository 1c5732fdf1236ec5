package orchestrate

import (
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// reachability decides which tasks still count, given the state of their hosts.
type reachability struct {
	draft  *draft
	router *router

	awaited   map[string]bool // by ID, the tasks that keep their place although their host is down
	lacksRoom map[string]bool // by ID, the services with a successor that fits on no host
}

// unreachable reports whether the task's host is down and not waited for, has been without its daemon for daemonGrace, or ignores the task.
func (r *reachability) unreachable(t *object.Task) bool {
	if t.Node == "" {
		return false
	}
	switch r.draft.nodes[t.Node].Status.State {
	case swarm.NodeStateDown:
		return !r.awaited[t.ID]
	case swarm.NodeStateUnknown:
		// A host that was down answers again before its daemon does. It may have rebooted, so a replacement stays in charge.
		if r.hasReplacement(t) {
			return true
		}
		if t.Wanted() && t.Serves() && r.draft.nodes[t.Node].OtherProtocol {
			return false
		}
		wait := max(daemonGrace, r.draft.settings.FailoverDelay()) - r.draft.since(t)
		r.draft.replanAfter(wait)
		return wait <= 0
	}
	return r.unanswered(t)
}

// unanswered reports whether the task's host is up, but has not acknowledged it for answerTimeout.
func (r *reachability) unanswered(t *object.Task) bool {
	if t.State() != swarm.TaskStateAssigned || r.draft.nodes[t.Node].Status.State != swarm.NodeStateReady {
		return false
	}

	wait := answerTimeout - r.draft.since(t)
	r.draft.replanAfter(wait)
	return wait <= 0
}

// responds reports whether the task's host is neither unreachable nor suspected of having stalled.
func (r *reachability) responds(t *object.Task) bool { return !r.unreachable(t) && !r.awaited[t.ID] }

// survey finds the tasks that hosts have not ended, the hosts that ignore one, and the services that lack room.
func (r *reachability) survey(tasks []*object.Task) {
	r.draft.unended = tasksByName{}
	r.lacksRoom = map[string]bool{}
	for _, t := range tasks {
		if t.Node == "" && t.Replaces != "" && t.WaitsFor == object.WaitHost {
			r.lacksRoom[t.Service] = true
		}
		if t.Node == "" || t.Ended() {
			continue
		}
		r.draft.unended[t.Name] = append(r.draft.unended[t.Name], t)
		if r.unanswered(t) {
			r.draft.hosts.Stall(t.Node)
		}
	}
}

// markLost orphans the tasks of hosts that were removed, or have been down for orphanAfter.
func (r *reachability) markLost(tasks []*object.Task) {
	for _, t := range tasks {
		if t.Node == "" || t.Ended() {
			continue
		}
		if _, member := r.draft.nodes[t.Node]; member && !r.abandoned(t) {
			continue
		}
		t.Lost = true
		r.draft.changed = true
		if t.Wanted() {
			t.Desired = swarm.TaskStateShutdown
		}
	}
}

// abandoned reports whether to give up on an unreachable task. Time does not prove that a writer or a run has ended.
func (r *reachability) abandoned(t *object.Task) bool {
	if !r.unreachable(t) || r.draft.since(t) < orphanAfter || t.Scheduled() && released(t) {
		return false
	}
	n := r.draft.nodes[t.Node]
	return len(volumebinding.Writable(t)) == 0 || n.Status.State == swarm.NodeStateDown && len(volumebinding.Remote(t, n)) == 0
}
