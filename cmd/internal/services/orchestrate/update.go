package orchestrate

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
	"github.com/minictl/minictl/cmd/internal/pkg/sparse"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/replica"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// progress is the state of an update, derived from the slots' tasks.
type progress struct {
	old          []*slot        // outdated, with no successor attempted
	retried      []*slot        // outdated, with a failed successor
	tried        []*object.Task // each slot's first replacement of the current version
	failed       []*object.Task // those in tried that failed before or during the monitor period
	inTransition []*object.Task // the tasks with which slots are still in transition from an earlier update or move
}

// updater runs rolling updates and rollbacks.
type updater struct {
	draft   *draft
	stacks  *stackCache
	reach   *reachability
	standby *routeSwitch
	overlap *overlap
	slots   *slotReconciler
}

func (up *updater) progress(s *object.Service, slots []*slot, monitor time.Duration) progress {
	var pr progress
	for _, sl := range slots {
		i := up.firstTry(s, sl)
		if i >= 0 {
			t := sl.tasks[i]
			pr.tried = append(pr.tried, t)
			const forever = time.Duration(math.MaxInt64) // a task on standby has yet to meet its visitors
			if hasFailedEarly(up.draft.unended, t, monitor) || (t.OnStandby() && hasFailedEarly(up.draft.unended, t, forever)) {
				pr.failed = append(pr.failed, t)
			}
		}

		last := sl.head
		if last == nil {
			last = sl.newest()
		}
		if t := up.starting(s, sl); i < 0 && t != nil {
			pr.inTransition = append(pr.inTransition, t)
		}
		if last == nil || last == sl.unreachable || sl.successor != nil || !up.draft.outdated(s, last) {
			continue
		}

		if i >= 0 {
			pr.retried = append(pr.retried, sl)
		} else {
			pr.old = append(pr.old, sl)
		}
	}
	return pr
}

// starting returns the task that is on its way to replace another in the slot, or nil.
func (up *updater) starting(s *object.Service, sl *slot) *object.Task {
	head := sl.head
	switch {
	case head == nil:
		return nil
	case hasReadySuccessor(sl): // it only waits for the switch of the routes
		return nil
	case sl.successor != nil:
		return sl.successor
	case head.Replaces != "" && head.Delay == 0 && !outcomeKnown(up.draft.unended, head) && !up.draft.outdated(s, head):
		return head
	}
	return nil
}

// firstTry returns the index of the task by which an update judges the slot, or -1.
func (up *updater) firstTry(s *object.Service, sl *slot) int {
	begun := false
	return slices.IndexFunc(sl.tasks, func(t *object.Task) bool {
		if t.Version != s.Version || up.draft.tasks[t.ID] == nil {
			return false
		}
		begun = begun || t.Replaces != ""

		stopped := !t.Wanted() && !hasExited(t) && t.Status.Started.IsZero() // shut down before its outcome was known
		lost := !outcomeKnown(up.draft.unended, t) && up.reach.unreachable(t)
		return begun && !stopped && !lost && !up.slots.secondChance(s, sl, t)
	})
}

// update replaces outdated tasks a few slots at a time, and completes, pauses or rolls back the update.
func (up *updater) update(s *object.Service, slots []*slot) {
	c := updateConfig(s)
	pr := up.progress(s, slots, c.Monitor)

	if t := tooManyFailures(pr, c); t != nil && underway(s) {
		up.abortUpdate(s, t)
		return
	}
	if paused(s) && asksForRollback(s) {
		// A stack's plan has had its turn first. It may leave the service as it is, as it does with an optional dependency.
		if !up.stacks.isDeploying(s) {
			up.rollBack(s, "")
			return
		}
		up.draft.replanAfter(deployPoll)
	}

	hasFailedForGood := func(t *object.Task) bool { return !up.draft.serves(t) }
	up.standby.assignStandby(s, slots, len(xslices.Filter(pr.failed, hasFailedForGood)))

	keepsOldTasks := up.standby.switchesRoutes(s) && slices.ContainsFunc(slots, hasReadySuccessor)
	if underway(s) && len(pr.old) == 0 && !keepsOldTasks {
		up.complete(s, pr, c)
	}

	if paused(s) || len(pr.old)+len(pr.retried) == 0 {
		return
	}
	if s.Update == nil {
		s.PreviousEndpoint = nil // its addresses are free by now
		up.status(s, swarm.UpdateStateUpdating, "update in progress")
	}

	for _, sl := range pr.retried {
		up.slots.replace(s, sl)
	}

	if up.overlap.startsTogether(s, slots, pr.old) && up.replaceTogether(s, pr.old) {
		return // the next pass counts the new tasks
	}

	allAtOnce := up.standby.startsAllAtOnce(s, slots)
	free := int(c.Parallelism) - up.busy(pr, c.Delay, allAtOnce)
	if c.Parallelism == 0 {
		free = len(pr.old)
	}

	isOutOfService := func(sl *slot) bool { return sl.head == nil || !sl.head.Serves() || sl.head.OnStandby() }
	slices.SortStableFunc(pr.old, func(a, b *slot) int { return first(isOutOfService(a), isOutOfService(b)) })
	for _, sl := range pr.old {
		if sl.head != nil && sl.head.Node == "" { // pending, so replacing it costs no capacity
			up.slots.replace(s, sl)
		} else if free > 0 {
			up.slots.replace(s, sl)
			if !allAtOnce || !up.standby.startsBeside(sl.successor) {
				free--
			}
		}
	}
}

// replaceTogether gives a successor to each of the slots that has room for two tasks, and reports whether any has got one.
func (up *updater) replaceTogether(s *object.Service, outdated []*slot) (hasReplaced bool) {
	spare := up.overlap.spareAddresses(s, len(outdated))
	for _, sl := range outdated {
		if spare <= 0 || !up.overlap.fitsBeside(s, sl) {
			continue
		}
		up.slots.replace(s, sl)
		if sl.successor == nil {
			continue
		}
		hasReplaced = true
		spare--
		if !up.standby.startsBeside(sl.successor) {
			break // it has been placed elsewhere than expected, and is the one slot that may lack its replica
		}
	}
	return hasReplaced
}

func hasReadySuccessor(sl *slot) bool { return sl.successor != nil && running(sl.successor) }

// busy counts the slots whose successor is still starting, or started less than delay ago. With allAtOnce, a successor that starts
// beside its predecessor does not count.
func (up *updater) busy(pr progress, delay time.Duration, allAtOnce bool) (n int) {
	starting := slices.Clone(pr.inTransition)
	for _, t := range pr.tried {
		if !outcomeKnown(up.draft.unended, t) {
			starting = append(starting, t)
		} else if wait := delay - up.sinceOutcome(t); wait > 0 {
			n++
			up.draft.replanAfter(wait)
		}
	}
	if allAtOnce {
		starting = slices.DeleteFunc(starting, up.standby.startsBeside)
	}
	return n + len(starting)
}

// sinceOutcome returns how long ago a new task has been ready or has failed. A task that has exited counts from its creation, because
// each of its runs would start the time over.
func (up *updater) sinceOutcome(t *object.Task) time.Duration {
	if hasExited(t) && !t.Ended() {
		return up.draft.age(t)
	}
	return up.draft.since(t)
}

// outcomeKnown reports whether the task has been ready, has exited or has failed its health check.
func outcomeKnown(unended tasksByName, t *object.Task) bool {
	hasBeenReady := !t.Status.Started.IsZero()
	return object.Rank(t.State()) >= object.Rank(swarm.TaskStateRunning) || hasBeenReady || hasExited(t) || failsHealthCheck(unended, t)
}

// hasExited reports whether a task has had an exit with its present version.
func hasExited(t *object.Task) bool { return len(t.Life().ExitsSince(t.FirstRun)) > 0 }

// failsHealthCheck reports whether a task is unhealthy, without the excuse of working on its data.
func failsHealthCheck(unended tasksByName, t *object.Task) bool {
	return t.Unhealthy() && !volumebinding.IsStartingOnData(t, unended[t.Name])
}

// hasFailedEarly is replica.Life.FailedEarly for the task's present version. Bad health counts like the end of the run.
func hasFailedEarly(unended tasksByName, t *object.Task, monitor time.Duration) bool {
	life := t.Life()
	untilUnhealthy := replica.Run{Ready: t.Status.Started, End: life.UnhealthySince}
	return life.FailedEarly(t.FirstRun, monitor) || (failsHealthCheck(unended, t) && untilUnhealthy.EndedWithin(monitor))
}

// tooManyFailures returns the latest failed task if the failures exceed MaxFailureRatio, or nil.
func tooManyFailures(pr progress, c swarm.UpdateConfig) *object.Task {
	all := len(pr.tried) + len(pr.old)
	if len(pr.failed) == 0 || c.FailureAction == swarm.UpdateFailureActionContinue ||
		float32(len(pr.failed))/float32(all) <= c.MaxFailureRatio {
		return nil
	}
	return slices.MaxFunc(pr.failed, func(a, b *object.Task) int {
		return cmp.Or(a.Status.Time.Compare(b.Status.Time), cmp.Compare(a.ID, b.ID))
	})
}

// abortUpdate pauses or rolls back a failed update. A failed rollback is only paused. So is an update while a plan changes the
// service, because that plan decides what goes back.
func (up *updater) abortUpdate(s *object.Service, t *object.Task) {
	because := " due to failure or early termination of task " + t.DockerIDOfRun(t.FirstRun)
	switch {
	case s.Update.State == swarm.UpdateStateRollbackStarted:
		up.status(s, swarm.UpdateStateRollbackPaused, "rollback paused"+because)
	case asksForRollback(s) && !up.stacks.isDeploying(s):
		up.rollBack(s, because)
	default:
		up.status(s, swarm.UpdateStatePaused, "update paused"+because)
	}
}

// asksForRollback reports whether a failure of the service's present update is to bring the previous spec back.
func asksForRollback(s *object.Service) bool {
	isRollback := s.Update.State == swarm.UpdateStateRollbackPaused
	return !isRollback && s.Previous != nil && updateConfig(s).FailureAction == swarm.UpdateFailureActionRollback
}

// rollBack gives a service its previous spec. because ends the message of its status.
func (up *updater) rollBack(s *object.Service, because string) {
	if lifted := up.liftedByRollback(s); len(lifted) > 0 {
		because += "; " + strings.Join(lifted, "; ")
	}
	s.Endpoint, s.PreviousEndpoint = previousEndpoint(s), nil
	failed := *s
	s.SetSpec(*s.Previous)
	up.draft.data.UndoAbandon(&failed, s)
	s.Inferred, s.PreviousInferred = s.PreviousInferred, nil
	s.Previous, s.Auth, s.PreviousAuth = nil, s.PreviousAuth, ""
	s.BeforeContent = nil
	s.Version++
	s.Updated = up.draft.now
	up.status(s, swarm.UpdateStateRollbackStarted, "update rolled back"+because)
}

// liftedByRollback describes the routes that lose auth or allow if a service returns to its previous spec.
func (up *updater) liftedByRollback(s *object.Service) []string {
	return routing.LiftedRestrictions(s.Spec, *s.Previous, object.OtherSpecs(up.draft.services, s.Spec.Name)...)
}

// previousEndpoint returns the endpoint for the service's previous spec, keeping automatically assigned ports.
func previousEndpoint(s *object.Service) object.Endpoint {
	e := s.Endpoint
	if s.PreviousEndpoint != nil {
		e.VirtualIPs = s.PreviousEndpoint.VirtualIPs
	}

	var spec swarm.EndpointSpec
	if s.Previous.EndpointSpec != nil {
		spec = *s.Previous.EndpointSpec
	}
	if sparse.Equal(endpointSpec(e), endpointSpec(object.Endpoint{Spec: spec})) {
		return e
	}

	e.Spec, e.Ports = spec, nil
	for _, port := range endpointSpec(e).Ports {
		if port.PublishedPort == 0 {
			for _, had := range s.Endpoint.Ports {
				if had.TargetPort == port.TargetPort && had.Protocol == port.Protocol && had.PublishMode == port.PublishMode {
					port.PublishedPort = had.PublishedPort
				}
			}
		}
		e.Ports = append(e.Ports, api.ServicePortOf(port))
	}
	return e
}

// complete finishes the update once all new tasks have passed the monitor period.
func (up *updater) complete(s *object.Service, pr progress, c swarm.UpdateConfig) {
	back := s.Update.State == swarm.UpdateStateRollbackStarted
	if len(pr.tried) == 0 && !back { // nothing had to be replaced
		s.Update = nil
		up.draft.changed = true
		return
	}

	for _, t := range pr.tried {
		if !outcomeKnown(up.draft.unended, t) {
			return
		}
		if wait := c.Monitor - up.sinceOutcome(t); wait > 0 && !t.Finished() && !up.wasMonitoredAtStart(t) {
			up.draft.replanAfter(wait)
			return
		}
	}

	if back {
		up.status(s, swarm.UpdateStateRollbackCompleted, "rollback completed")
	} else {
		up.status(s, swarm.UpdateStateCompleted, "update completed")
	}
}

// wasMonitoredAtStart reports whether a worker has had its monitor period while its host was waiting for it to listen, and has taken over.
// A replica of a service that does listen may only be slow, and has yet to meet its clients.
func (up *updater) wasMonitoredAtStart(t *object.Task) bool {
	predecessor := up.draft.tasks[t.Replaces]
	return t.ReplacesPortless && t.Status.ReadyByAge && !hasExited(t) && (predecessor == nil || predecessor.Ended())
}

// status sets the service's update status.
func (up *updater) status(s *object.Service, state swarm.UpdateState, message string) {
	u := swarm.UpdateStatus{StartedAt: &up.draft.now}
	if s.Update != nil && s.Update.StartedAt != nil {
		u.StartedAt = s.Update.StartedAt
	}
	if state == swarm.UpdateStateCompleted || state == swarm.UpdateStateRollbackCompleted {
		u.CompletedAt = &up.draft.now
	}
	u.State, u.Message = state, message
	s.Update = &u
	up.draft.changed = true
}

func underway(s *object.Service) bool {
	return s.Update != nil && (s.Update.State == swarm.UpdateStateUpdating || s.Update.State == swarm.UpdateStateRollbackStarted)
}

func paused(s *object.Service) bool {
	return s.Update != nil && (s.Update.State == swarm.UpdateStatePaused || s.Update.State == swarm.UpdateStateRollbackPaused)
}

// unfinished reports whether an update or rollback is in progress or paused.
func unfinished(s *object.Service) bool { return underway(s) || paused(s) }

// updateConfig returns the settings of the current update or rollback, with docker's defaults.
func updateConfig(s *object.Service) swarm.UpdateConfig {
	given := s.Spec.UpdateConfig
	if s.Update != nil {
		switch s.Update.State {
		case swarm.UpdateStateRollbackStarted, swarm.UpdateStateRollbackPaused, swarm.UpdateStateRollbackCompleted:
			given = s.Spec.RollbackConfig
		}
	}
	c := swarm.UpdateConfig{Parallelism: 1}
	if given != nil {
		c = *given
	}
	c.Monitor = cmp.Or(c.Monitor, object.DefaultMonitor)
	return c
}
