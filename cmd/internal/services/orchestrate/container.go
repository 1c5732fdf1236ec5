package orchestrate

import (
	"maps"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/replica"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// A task whose rules keep its container can run again after it has ended, as by a reboot or a stop. The slot's next run is placed like
// any other, so all rules for data and placement apply. If it belongs on the host of such a task, the leader permits that task the run.

// containerKeeper permits ended tasks another run, and decides when their containers and records are removed.
type containerKeeper struct {
	draft  *draft
	stacks *stackCache
	reach  *reachability
	gate   *startGate
}

// announceDeploy tells the host of a task that backs off of a deploy, which ends the back-off.
func (k *containerKeeper) announceDeploy(s *object.Service, t *object.Task) {
	if !t.AwaitsRestart() || !t.Rules().BacksOff || t.DeployRun == t.Status.Run {
		return
	}

	if k.stacks.isDeploying(s) {
		// The user may have cured the cause, as in another service, and waits for this replica's outcome.
		t.DeployRun = t.Status.Run
		k.draft.changed = true
	} else {
		k.draft.replanAfter(deployPoll)
	}
}

// isStartRequested reports whether a user wants to start a task's container. A worker can write that into any status of its own, and
// must not get a failed job or a Swarm task repeated that way.
func isStartRequested(t *object.Task) bool {
	return t.Status.StartRequested != 0 && t.Rules().KeepsContainer
}

// makeNewest sorts a task that is about to end, and keeps its container, behind the successors that have failed to replace it.
// The newest task says what becomes of a replica, such as that it stays stopped, and only its container can be started.
func makeNewest(t *object.Task, tasks []*object.Task) {
	later := slices.DeleteFunc(slices.Clone(tasks), func(other *object.Task) bool {
		return !other.SameReplica(t) || object.Older(t, other) >= 0
	})
	if t.Rules().KeepsContainer && t.Wanted() && len(later) > 0 && !slices.ContainsFunc(later, (*object.Task).Wanted) {
		t.Created = slices.MaxFunc(later, object.Older).Created.Add(1)
	}
}

// earlierContainer returns the latest task that could run in place of t once it has ended, or nil.
func (k *containerKeeper) earlierContainer(s *object.Service, t *object.Task) (latest *object.Task) {
	if !t.Rules().KeepsContainer || k.draft.outdated(s, t) {
		return nil
	}
	for _, other := range k.draft.tasks {
		hasContainer := other.Rules().KeepsContainer && other.Status.Container != "" && !other.Retired && !other.Lost
		isOver := other.Desired == swarm.TaskStateShutdown
		if !hasContainer || !isOver || other == t || !other.SameReplica(t) || k.draft.outdated(s, other) {
			continue
		}
		if latest == nil || object.Older(latest, other) < 0 {
			latest = other
		}
	}
	return latest
}

// awaitsOwnContainer reports whether t stays unassigned for now, because the task that could run in its place on a node is still
// being stopped. It does not wait for a host that has not even acknowledged that order.
func (k *containerKeeper) awaitsOwnContainer(s *object.Service, t *object.Task, node string) bool {
	earlier := k.earlierContainer(s, t)
	if earlier == nil || earlier.Node != node || earlier.Ended() || k.reach.unreachable(earlier) {
		return false
	}
	if earlier.Status.Down != "" {
		return true
	}

	wait := answerTimeout - k.draft.since(t)
	k.draft.replanAfter(wait)
	return wait > 0
}

// runnableInstead returns the ended task that can run in place of t, for which a host has just been chosen, or nil.
func (k *containerKeeper) runnableInstead(s *object.Service, t *object.Task) *object.Task {
	earlier := k.earlierContainer(s, t)
	if earlier == nil || !earlier.Ended() || earlier.Node != t.Node {
		return nil
	}

	// The container asks for the addresses with which it was created.
	lacksAddresses := len(earlier.Addresses) > 0 && !volumebinding.KeepsAddresses(s, t, k.draft.nodes[t.Node]) && k.gate.isAddressHeld(s, t)
	joinsTheSame := maps.EqualFunc(t.Joined, earlier.Joined, func(a, b object.Joined) bool { return a.Container == b.Container })
	if lacksAddresses || !joinsTheSame {
		return nil
	}
	return earlier
}

// permitRun lets the ended task t run again, on the terms of a planned task that is then not needed.
func (k *containerKeeper) permitRun(t, planned *object.Task) {
	k.draft.forget(planned)
	planned.Node = ""
	for _, other := range k.draft.tasks {
		if other.Replaces == t.ID { // it has already taken over from the earlier run
			other.Replaces = ""
		}
	}

	t.RestartCause = ""
	if !t.Displaced && !isStartRequested(t) {
		t.RestartCause = t.Status.Cause
	}
	t.Status = t.Status.NextRun()
	t.Run = t.Status.Run
	t.Why, t.StopsFor, t.Displaced = "", "", false
	t.Volumes, t.StandbySince = nil, time.Time{}

	// An update goes on judging a task that it has created, by all of that task's runs.
	if t.Version != planned.Version {
		t.FirstRun, t.Replaces = t.Run, ""
	}
	if planned.Replaces != t.ID {
		t.Replaces = planned.Replaces
	}

	// The spec is the same in all that the container has.
	t.Spec, t.Version = planned.Spec, planned.Version
	t.Labels, t.Endpoint = planned.Labels, planned.Endpoint
	t.HasAssets = planned.PreviousImage != "" && planned.PreviousImage == t.PreviousImage
	t.PreviousImage = planned.PreviousImage

	t.Created, t.DuringDeploy = planned.Created, planned.DuringDeploy
	t.Desired, t.Delay = planned.Desired, planned.Delay
	t.Attempts, t.Failures = planned.Attempts, planned.Failures
	t.Order, t.SoleWriter = planned.Order, planned.SoleWriter
	t.Joined, t.Remote = planned.Joined, planned.Remote
}

// cannotTakeOver reports whether a successor has failed before it was ready, and has not ended with that. An update
// that is under way judges it first.
func cannotTakeOver(unended tasksByName, s *object.Service, successor *object.Task) bool {
	hasFailed := len(successor.Life().ExitsSince(successor.Run)) > 0 || failsHealthCheck(unended, successor)
	isJudged := underway(s) && successor.Version == s.Version
	return hasFailed && !running(successor) && !isJudged
}

// retire has the containers of a slot's earlier tasks removed, once no rollback can return to them. The container of a task that
// has failed stays for its user to look into, until a later task has been replaced in its turn.
func (k *containerKeeper) retire(s *object.Service, sl *slot) {
	if sl.head == nil || !sl.head.Serves() || inTransition(sl) || unfinished(s) {
		return
	}

	isSuperseded := false
	for _, t := range slices.Backward(sl.tasks) {
		if !t.Ended() || k.draft.tasks[t.ID] == nil {
			continue
		}
		isSuperseded = isSuperseded || (t.Rules().KeepsContainer && !hasEndedInFailure(k.draft.unended, t))
		if !isSuperseded || t.Retired || t.Status.Container == "" {
			continue
		}
		if k.stacks.isDeploying(s) {
			k.draft.replanAfter(deployPoll)
			return
		}
		t.Retired = true
		k.draft.changed = true
	}
}

// retireLeftBehind has an ended task's container removed once its replica's data is on another host. It cannot run again, and would
// keep a user from removing the old volume.
func (k *containerKeeper) retireLeftBehind(s *object.Service, t *object.Task) {
	if t.Ended() && !t.Retired && k.draft.data.LeftBehind(s, t) {
		t.Retired = true
		k.draft.changed = true
	}
}

// hasEndedInFailure reports whether a task that has ended was unhealthy, or had failed early and never recovered.
func hasEndedInFailure(unended tasksByName, t *object.Task) bool {
	exit, hasExited := t.Life().LastExit()
	hasRecovered := hasExited && t.Status.Time.Sub(exit.End) > exit.Delay+replica.StableRun && !t.Status.Started.IsZero()
	return !t.Status.UnhealthySince.IsZero() || (hasFailedEarly(unended, t, replica.StableRun) && !hasRecovered)
}

// pruneHistory deletes the slot's oldest ended tasks beyond the limit. As in Swarm, each earlier container counts as a task.
func (k *containerKeeper) pruneHistory(s *object.Service, sl *slot) {
	limit := k.draft.settings.History()
	if u := s.Update; u != nil && (u.State == swarm.UpdateStateUpdating || u.State == swarm.UpdateStateRollbackStarted) {
		limit = max(limit, object.DefaultHistory) // an update counts its failures from the history
	}
	if n := s.Rules().MaxAttempts; n > 0 {
		limit = n + 1 // as in Swarm
	}

	lastSuccess := finishedBeforeFailures(sl)
	left := 0
	for _, t := range sl.tasks {
		if k.draft.tasks[t.ID] != nil && t != lastSuccess {
			left += 1 + len(t.History())
		}
	}

	for _, t := range sl.tasks {
		if t == lastSuccess {
			continue
		}
		for _, earlier := range t.History() {
			if left > limit && k.draft.tasks[t.ID] != nil {
				t.HistoryFrom, k.draft.changed = earlier.Renewal.Run+1, true
				left--
			}
		}
		isSurplus := left > limit && t != k.earlierContainer(s, sl.newest())
		if k.draft.tasks[t.ID] != nil && t.Ended() && t != sl.newest() && !done(t) && isSurplus {
			k.draft.forget(t)
			left--
		}
	}
}
