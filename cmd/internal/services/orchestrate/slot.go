package orchestrate

import (
	"cmp"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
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

// newest returns the slot's latest task, or nil.
func (sl *slot) newest() *object.Task {
	if len(sl.tasks) == 0 {
		return nil
	}
	return sl.tasks[len(sl.tasks)-1]
}

// classify finds the slot's head and successor. It shuts down ended tasks and duplicates.
func (p *plan) classify(s *object.Service, sl *slot) {
	var present []*object.Task
	sl.head, sl.successor, sl.unreachable, sl.duplicates = nil, nil, nil, false
	for _, t := range sl.tasks {
		switch {
		case !t.Wanted() || done(t) || p.tasks[t.ID] == nil:
		case t.Ended():
			makeNewest(t, sl.tasks)
			p.desire(t, swarm.TaskStateShutdown)
		case p.unreachable(t):
			sl.unreachable = t
			if p.unanswered(t) {
				p.wait(t, object.WaitAnswer, "its host does not take it up; is that disk full, or the host cut off from the leader?")
			}
		default:
			if t.WaitsFor == object.WaitAnswer {
				p.wait(t, "", "")
			}
			present = append(present, t)
		}
	}
	slices.SortFunc(sl.tasks, object.Older)

	if slices.ContainsFunc(sl.tasks, done) { // the job is done; any other task is a duplicate
		for _, t := range present {
			p.end(t, "")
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
		sl.head, sl.duplicates = p.choose(s, heads), len(heads) > 1
	}

	for _, t := range successors {
		if t.Replaces != sl.head.ID {
			continue
		}
		if sl.successor != nil { // it was itself replaced while its host was down
			p.end(sl.successor, "")
		}
		sl.successor = t
	}
}

// choose picks one of several heads, which occur when a host returns after its tasks were replaced. It prefers the
// current spec, then a running task, then the oldest. It stops the others once the winner is known to run.
func (p *plan) choose(s *object.Service, heads []*object.Task) *object.Task {
	rank := func(t *object.Task) int {
		r := 0
		if !released(t) && p.soleWriter(s, t) { // it could not start before the other has ended
			r += 4
		}
		if p.outdated(s, t) {
			r += 2
		}
		if !running(t) {
			r++
		}
		return r
	}
	stays := slices.MinFunc(heads, func(a, b *object.Task) int { return cmp.Or(cmp.Compare(rank(a), rank(b)), object.Older(a, b)) })
	if len(heads) == 1 || !running(stays) && !p.soleWriter(s, stays) {
		return stays
	}

	if wait := settleTime - p.since(stays); wait > 0 {
		p.replanAfter(wait)
		return stays
	}
	for _, t := range heads {
		if t != stays {
			p.end(t, "")
		}
	}
	return stays
}

// handOver advances the replacement of a slot's head by its successor.
func (p *plan) handOver(s *object.Service, sl *slot) {
	head, successor := sl.head, sl.successor
	if successor == nil {
		if last := sl.newest(); last.Replaces == head.ID && last.Finished() { // it did its work before it was seen to run
			p.end(head, "")
		}
		return
	}
	why, leaving := p.leaving[head.ID]
	reason, lost := p.leaving[successor.ID]

	switch {
	case !running(successor) && (lost || p.outdated(s, successor)): // its host is unfit, or its spec outdated: start over
		p.end(successor, reason)
		sl.successor = nil
	case successor.OnStandby() && p.serves(head) && p.outdated(s, successor): // no switch to its release is coming
		p.end(successor, "")
		sl.successor = nil
	case p.cannotTakeOver(s, successor), paused(s) && running(successor) && !head.OnStandby() && p.isStillNeeded(s, sl):
		p.end(successor, schedule.WhyFailedToTakeOver)
		sl.successor = nil
	case successor.Node == "":
		p.place(s, successor, head, (!stopFirst(s) || leaving) && !p.mustStopFirst(s, head))
		if successor.Node == "" && leaving { // the head must leave even without a replacement
			p.end(head, why)
		}
	case running(successor) && p.isStillNeeded(s, sl):
	case running(successor), successor.StartsFirst && successor.Status.StopsFirst != "":
		p.end(head, why)
	case successor.StartsFirst && running(head):
		p.start(s, successor)
	case successor.Desired == swarm.TaskStateReady && (prepared(successor) || !running(head)):
		p.end(head, why)
	}
}

func prepared(t *object.Task) bool {
	return object.Rank(t.State()) >= object.Rank(swarm.TaskStateReady)
}

// start lets a prepared head run, once its delay has passed, its volumes are known and its predecessors have ended.
func (p *plan) start(s *object.Service, head *object.Task) {
	if head.Node == "" {
		before := p.tasks[head.Replaces]
		if before != nil && (before.Ended() || p.unreachable(before)) {
			before = nil
		}
		p.place(s, head, before, false)
	}

	if head.Desired != swarm.TaskStateReady {
		return
	}
	if wait := p.startWait(s, head); wait > 0 {
		p.replanAfter(wait)
		return
	}

	if head.Node == "" || p.clear(s, head) {
		head.Gated = false
		p.desire(head, targetState(s))
	}
}

// clear reports whether nothing stands in the way of an assigned task.
func (p *plan) clear(s *object.Service, t *object.Task) bool {
	before := p.predecessor(s, t)
	if !p.soleWriter(s, t) {
		// The leader can pass an address only to a container that exists.
		return before == nil && (!t.Gated || prepared(t))
	}
	if before != nil {
		p.wait(t, object.WaitPredecessor, p.explainWait(t, before))
		return false
	}

	_, known := p.data.Identities(s, t)
	return known && prepared(t)
}

// targetState returns the desired state of a service's started tasks.
func targetState(s *object.Service) swarm.TaskState {
	if isJob(s) {
		return swarm.TaskStateComplete
	}
	return swarm.TaskStateRunning
}

// fill creates a task for a slot without a head.
func (p *plan) fill(s *object.Service, sl *slot) {
	last := sl.newest()
	t := p.create(s, sl)
	if last == nil || last == sl.unreachable { // if last is still running, choose resolves the duplicate
		p.place(s, t, nil, true)
		return
	}

	t.Replaces = last.ID
	if failed(last) && !isStartRequested(last) {
		t.Delay = restartDelay(last.Spec)
		p.backOff(s, t, last)
	}
	if t.Delay > 0 || !last.Ended() {
		t.Desired = swarm.TaskStateReady
	}
	p.place(s, t, last, false)
}

// addSuccessor creates a task to replace the slot's head.
func (p *plan) addSuccessor(s *object.Service, sl *slot, startFirst bool) {
	startFirst = startFirst && !p.mustStopFirst(s, sl.head)
	sl.successor = p.create(s, sl)
	sl.successor.Replaces = sl.head.ID
	if !startFirst {
		sl.successor.Desired = swarm.TaskStateReady
	}
	p.place(s, sl.successor, sl.head, startFirst)
}

// failedToTakeOver reports whether a successor has failed, or has been stopped because it was failing.
func failedToTakeOver(t *object.Task) bool { return failed(t) || t.Why == schedule.WhyFailedToTakeOver }

// mayRetry reports whether the head may get a successor now. After a failed successor it waits for the restart delay.
func (p *plan) mayRetry(s *object.Service, sl *slot) bool {
	last := sl.newest()
	if last.Replaces != sl.head.ID || !failedToTakeOver(last) || p.outdated(s, last) || p.secondChance(s, last) {
		return true
	}
	wait := restartDelay(last.Spec) - p.since(last)
	p.replanAfter(wait)
	return wait <= 0
}

// create adds an unassigned task with the service's current spec.
func (p *plan) create(s *object.Service, sl *slot) *object.Task {
	t := &object.Task{
		ID: p.NewID(), Service: s.ID, Name: s.Spec.Name, Created: p.Now, Slot: sl.number, For: sl.node,
		Spec: s.Spec.TaskTemplate, Options: s.Options, Version: s.Version, Labels: s.Spec.Labels, Endpoint: s.Endpoint, Desired: targetState(s),
	}

	t.PreviousImage = p.previousImage(s)
	if t.FromCompose() {
		t.Release = p.releaseOf(s)
		t.DuringDeploy = p.isDeploying(s)
	}
	if isJob(s) {
		t.Iteration = &swarm.Version{Index: iteration(s)}
	}
	if last := sl.newest(); last != nil && !t.Created.After(last.Created) { // another leader's clock may have been ahead
		t.Created = last.Created.Add(1)
	}
	if last := sl.newest(); last != nil {
		t.Remote = last.Remote
		isStartedByUser := last.Lasting && (last.Displaced || isStartRequested(last))
		if !p.outdated(s, last) && !isStartedByUser {
			t.Failures = schedule.FailuresAfter(last)
		}
	}

	sl.tasks = append(sl.tasks, t)
	p.tasks[t.ID] = t
	p.changed = true
	return t
}

// evict replaces the slot's head if it must leave its node.
func (p *plan) evict(s *object.Service, sl *slot) {
	why, leaving := p.leaving[sl.head.ID]
	switch {
	case !leaving || sl.successor != nil || sl.duplicates:
	case !running(sl.head):
		sl.head.Displaced = p.leavesGently(sl.head)
		p.end(sl.head, why)
	case condition(sl.head.Spec) == swarm.RestartPolicyConditionNone && !p.leavesGently(sl.head):
		p.end(sl.head, why)
	case p.mayRetry(s, sl):
		p.addSuccessor(s, sl, true)
	}
}
