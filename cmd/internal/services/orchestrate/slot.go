package orchestrate

import (
	"cmp"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// settleTime is how long a host must be back before its task statuses are trusted again.
const settleTime = 5 * time.Second

// slot is one replica of a service, or one node of a global service.
type slot struct {
	number int
	node   string         // set for a global service
	tasks  []*object.Task // including history, oldest first

	head        *object.Task // the task that is meant to run, if any
	successor   *object.Task // will replace head
	unreachable *object.Task // meant to run, but its host is down
	duplicates  bool         // there are several heads; resolve that before starting anything
}

// slotReconciler creates, starts and replaces the tasks of one slot at a time.
type slotReconciler struct {
	draft     *draft
	stacks    *stackCache
	reach     *reachability
	evictions *evictions
	gate      *startGate
	placer    *placer
	standby   *routeSwitch
	overlap   *overlap

	newID func() string
}

// newest returns the slot's latest task, or nil.
func (sl *slot) newest() *object.Task {
	if len(sl.tasks) == 0 {
		return nil
	}
	return sl.tasks[len(sl.tasks)-1]
}

// reconcile handles one slot, independently of the others.
func (r *slotReconciler) reconcile(s *object.Service, sl *slot) {
	r.classify(s, sl)
	if sl.head == nil {
		// An update does not wait for a host that is down, whatever the restart policy. But it repeats no scheduled run.
		stranded := sl.unreachable != nil && sl.unreachable == sl.newest() && r.draft.outdated(s, sl.unreachable) && !s.Scheduled()
		if (stranded || !finished(sl)) && !r.tooSoon(s, sl) {
			r.fill(s, sl)
		}
		return
	}

	r.handOver(s, sl)
	if live(sl.head) {
		r.start(s, sl.head)
		r.gate.disown(sl)
		r.gate.giveUpAddresses(s, sl.head)
		r.evict(s, sl)
		r.placer.leaveFailingHost(s, sl)
	}
}

// classify finds the slot's head and successor. It shuts down ended tasks and duplicates.
func (r *slotReconciler) classify(s *object.Service, sl *slot) {
	var present []*object.Task
	sl.head, sl.successor, sl.unreachable, sl.duplicates = nil, nil, nil, false
	for _, t := range sl.tasks {
		switch {
		case !t.Wanted() || done(t) || r.draft.tasks[t.ID] == nil:
		case t.Ended():
			makeNewest(t, sl.tasks)
			r.draft.desire(t, swarm.TaskStateShutdown)
		case r.reach.unreachable(t):
			sl.unreachable = t
			if r.reach.unanswered(t) {
				r.draft.wait(t, object.WaitAnswer, "its host does not take it up; is that disk full, or the host cut off from the leader?")
			}
		default:
			if t.WaitsFor == object.WaitAnswer {
				r.draft.wait(t, "", "")
			}
			present = append(present, t)
		}
	}
	slices.SortFunc(sl.tasks, object.Older)

	if slices.ContainsFunc(sl.tasks, done) { // the job is done; any other task is a duplicate
		for _, t := range present {
			r.draft.end(t, "")
		}
		return
	}

	var heads, successors []*object.Task
	for _, t := range present {
		if slices.ContainsFunc(present, func(o *object.Task) bool { return o.ID == t.Replaces }) {
			successors = append(successors, t)
		} else {
			heads = append(heads, t)
		}
	}

	if len(heads) > 0 {
		sl.head, sl.duplicates = r.choose(s, heads), len(heads) > 1
	}

	for _, t := range successors {
		if t.Replaces != sl.head.ID {
			continue
		}
		if sl.successor != nil { // it was itself replaced while its host was down
			r.draft.end(sl.successor, "")
		}
		sl.successor = t
	}
}

// choose picks one of several heads, which occur when a host returns after its tasks were replaced. It prefers the
// current spec, then a running task, then the oldest. It stops the others once the winner is known to run.
func (r *slotReconciler) choose(s *object.Service, heads []*object.Task) *object.Task {
	rank := func(t *object.Task) int {
		penalty := 0
		if !released(t) && soleWriter(r.draft.nodes, s, t) { // it could not start before the other has ended
			penalty += 4
		}
		if r.draft.outdated(s, t) {
			penalty += 2
		}
		if !running(t) {
			penalty++
		}
		return penalty
	}
	stays := slices.MinFunc(heads, func(a, b *object.Task) int { return cmp.Or(cmp.Compare(rank(a), rank(b)), object.Older(a, b)) })
	if len(heads) == 1 || !running(stays) && !soleWriter(r.draft.nodes, s, stays) {
		return stays
	}

	if wait := settleTime - r.draft.since(stays); wait > 0 {
		r.draft.replanAfter(wait)
		return stays
	}
	for _, t := range heads {
		if t != stays {
			r.draft.end(t, "")
		}
	}
	return stays
}

// handOver advances the replacement of a slot's head by its successor.
func (r *slotReconciler) handOver(s *object.Service, sl *slot) {
	head, successor := sl.head, sl.successor
	if successor == nil {
		if last := sl.newest(); last.Replaces == head.ID && last.Finished() { // it did its work before it was seen to run
			r.draft.end(head, "")
		}
		return
	}
	why, leaving := r.evictions.leaving[head.ID]
	reason, lost := r.evictions.leaving[successor.ID]

	switch {
	case !running(successor) && (lost || r.draft.outdated(s, successor)): // its host is unfit, or its spec outdated: start over
		r.draft.end(successor, reason)
		sl.successor = nil
	case successor.OnStandby() && r.draft.serves(head) && r.draft.outdated(s, successor): // no switch to its release is coming
		r.draft.end(successor, "")
		sl.successor = nil
	case r.overlap.returnsToHead(s, sl):
		r.draft.end(successor, "")
		sl.successor = nil
	case cannotTakeOver(r.draft.unended, s, successor), paused(s) && running(successor) && !head.OnStandby() && r.keepsHead(s, sl):
		r.draft.endFor(successor, object.StopFailedToTakeOver)
		sl.successor = nil
	case successor.Node == "":
		r.placer.placeSuccessor(s, sl, leaving)
		if sl.successor.Node == "" && leaving { // the head must leave even without a replacement
			r.draft.end(head, why)
		}
	case running(successor) && r.keepsHead(s, sl):
	case running(successor), successor.SharesStorage() && successor.Status.StopsFirst != "":
		r.draft.end(head, why)
	case successor.SharesStorage() && running(head):
		r.start(s, successor)
	case successor.Desired == swarm.TaskStateReady && (prepared(successor) || !running(head)):
		r.draft.end(head, why)
	}
}

// keepsHead reports whether a slot's head keeps running, although its successor is ready.
func (r *slotReconciler) keepsHead(s *object.Service, sl *slot) bool {
	return r.standby.isStillNeeded(s, sl) || r.overlap.keepsLastOldTask(s, sl)
}

func prepared(t *object.Task) bool {
	return object.Rank(t.State()) >= object.Rank(swarm.TaskStateReady)
}

// start lets a prepared head run, once its delay has passed, its volumes are known and its predecessors have ended.
func (r *slotReconciler) start(s *object.Service, head *object.Task) {
	if head.Node == "" {
		before := r.draft.tasks[head.Replaces]
		if before != nil && (before.Ended() || r.reach.unreachable(before)) {
			before = nil
		}
		head = r.placer.place(s, head, before)
	}

	if head.Desired != swarm.TaskStateReady {
		return
	}
	if wait := r.startWait(s, head); wait > 0 {
		r.draft.replanAfter(wait)
		return
	}

	if head.Node == "" || r.gate.clear(s, head) {
		head.Gated = false
		r.draft.desire(head, targetState(s))
	}
}

// targetState returns the desired state of a service's started tasks.
func targetState(s *object.Service) swarm.TaskState {
	if isJob(s) {
		return swarm.TaskStateComplete
	}
	return swarm.TaskStateRunning
}

// fill creates a task for a slot without a head.
func (r *slotReconciler) fill(s *object.Service, sl *slot) {
	last := sl.newest()
	t := r.create(s, sl)
	if last == nil || last == sl.unreachable { // if last is still running, choose resolves the duplicate
		r.placer.place(s, t, nil)
		return
	}

	t.Replaces = last.ID
	delayAfter(s, t, last)
	if t.Delay > 0 || !last.Ended() {
		t.Desired = swarm.TaskStateReady
	}
	r.placer.place(s, t, last)
}

// addSuccessor creates a task to replace the slot's head.
func (r *slotReconciler) addSuccessor(s *object.Service, sl *slot, isMove bool) {
	sl.successor = r.create(s, sl)
	sl.successor.Replaces = sl.head.ID
	sl.successor.ReplacesPortless = sl.head.Status.Portless
	r.placer.placeSuccessor(s, sl, isMove)
}

// failedToTakeOver reports whether a successor has failed, or has been stopped because it was failing.
func failedToTakeOver(t *object.Task) bool {
	return t.Exited() || t.StopsFor == object.StopFailedToTakeOver
}

// mayRetry reports whether the head may get a successor now. After a failed successor it waits for the restart delay.
func (r *slotReconciler) mayRetry(s *object.Service, sl *slot) bool {
	last := sl.newest()
	if last.Replaces != sl.head.ID || !failedToTakeOver(last) || r.draft.outdated(s, last) || r.secondChance(s, sl, last) {
		return true
	}
	wait := last.Rules().Delay - r.draft.since(last)
	r.draft.replanAfter(wait)
	return wait <= 0
}

// create adds an unassigned task with the service's current spec.
func (r *slotReconciler) create(s *object.Service, sl *slot) *object.Task {
	t := &object.Task{
		ID: r.newID(), Service: s.ID, Name: s.Spec.Name, Created: r.draft.now, Slot: sl.number, For: sl.node,
		Spec: s.Spec.TaskTemplate, Options: s.Options, Version: s.Version, Labels: s.Spec.Labels, Endpoint: s.Endpoint, Desired: targetState(s),
	}

	t.PreviousImage = previousImage(r.draft.tasks, s)
	if t.Rules().InProject {
		t.Release = r.stacks.releaseOf(s)
		t.DuringDeploy = r.stacks.isDeploying(s)
	}
	if isJob(s) {
		t.Iteration = &swarm.Version{Index: iteration(s)}
	}
	if volumebinding.PassesOnVolumes(t) {
		t.Inherits = inheritanceOf(sl)
	}
	if last := sl.newest(); last != nil && !t.Created.After(last.Created) { // another leader's clock may have been ahead
		t.Created = last.Created.Add(1)
	}
	if last := sl.newest(); last != nil {
		t.Remote = last.Remote
		isStartedByUser := last.Rules().KeepsContainer && (last.Displaced || isStartRequested(last))
		if !r.draft.outdated(s, last) && !isStartedByUser {
			t.Failures = schedule.FailuresAfter(last)
		}
	}

	sl.tasks = append(sl.tasks, t)
	r.draft.tasks[t.ID] = t
	r.draft.changed = true
	return t
}

// evict replaces the slot's head if it must leave its node.
func (r *slotReconciler) evict(s *object.Service, sl *slot) {
	why, leaving := r.evictions.leaving[sl.head.ID]
	switch {
	case !leaving || sl.successor != nil || sl.duplicates:
	case !running(sl.head):
		sl.head.Displaced = leavesGently(r.draft.nodes, sl.head)
		r.draft.end(sl.head, why)
	case sl.head.Rules().Condition == swarm.RestartPolicyConditionNone && !leavesGently(r.draft.nodes, sl.head):
		r.draft.end(sl.head, why)
	case r.mayRetry(s, sl):
		r.addSuccessor(s, sl, true)
	}
}

// secondChance reports whether a task's failure may be its host's fault rather than the spec's, and another host can tell.
func (r *slotReconciler) secondChance(s *object.Service, sl *slot, t *object.Task) bool {
	if !isFirstRejection(t) || s.Spec.Mode.Global != nil || r.draft.data.Bound(s, t) || !isRepeated(sl, t) {
		return false
	}
	return slices.ContainsFunc(r.draft.nodeList, func(n object.Node) bool { return n.ID != t.Node && schedule.Available(n) && meets(s, n) })
}

// MayGetSecondChance reports whether an update may yet repeat an ended task on another host, whatever the restart policy.
func MayGetSecondChance(s *object.Service, t *object.Task) bool {
	return underway(s) && isFirstRejection(t)
}

func isFirstRejection(t *object.Task) bool {
	return t.State() == swarm.TaskStateRejected && len(t.Failures) == 0
}

// isRepeated reports whether a rejected task gets another in its place, or has got one. That needs no restart policy as long as
// its predecessor is still to be replaced.
func isRepeated(sl *slot, rejected *object.Task) bool {
	if rejected.Rules().Condition != swarm.RestartPolicyConditionNone {
		return true
	}
	return slices.ContainsFunc(sl.tasks, func(t *object.Task) bool {
		isPredecessor := t == sl.head && t.ID == rejected.Replaces
		isRepetition := t.Replaces == rejected.Replaces && t.Failures[rejected.Node] > 0
		return isPredecessor || isRepetition
	})
}

// replace gives the slot a task of the present spec.
func (r *slotReconciler) replace(s *object.Service, sl *slot) {
	switch {
	case sl.duplicates:
	case sl.head == nil: // the last task ended, and its policy did not restart it
		last := sl.newest()
		t := r.create(s, sl)
		t.Replaces = last.ID
		r.placer.place(s, t, last)
	case sl.head.Node == "":
		last := sl.head
		t := r.create(s, sl)
		t.Replaces = cmp.Or(last.Replaces, last.ID)
		r.draft.forget(last)
		r.placer.place(s, t, r.draft.tasks[t.Replaces])
	case r.mayRetry(s, sl):
		r.addSuccessor(s, sl, false)
	}
}

// startWait returns how long to wait before asking again whether a task may start. It is 0 or less once the task may.
func (r *slotReconciler) startWait(s *object.Service, t *object.Task) time.Duration {
	if wait := policyDelay(t) - r.draft.age(t); wait > 0 || t.Attempts.Backoff == 0 {
		return wait
	}
	if t.Version != s.Version || r.stacks.isDeploying(s) {
		// The user may have cured the cause, as in another service, and waits for this replica's outcome.
		return 0
	}
	return min(t.Delay-r.draft.age(t), deployPoll)
}
