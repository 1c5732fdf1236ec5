package stack

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

const (
	// tolerated is how often a replica may fail before its service has. Many crash until their database is up, so failures
	// count only while no other service is on its way.
	tolerated = 3
	// unplacedFor is how long a replica may find no host, or a service have no replica that could serve.
	unplacedFor = 30 * time.Second
	// steadyFor is how long a service must stay whole once there is doubt about it. One that keeps crashing is whole now and then.
	steadyFor = 5 * time.Second
	// slowAfter is how long a replica may stay in one state before the progress says where it is, and what to type.
	slowAfter = 30 * time.Second
)

// rollout follows a plan while it is applied. It decides what may begin and what has failed.
type rollout struct {
	services []*stepProgress
	// ignoredTasks holds the IDs of the tasks whose failure does not count.
	ignoredTasks map[string]bool
	// observed is set after the first look. Of the failures that a new leader finds, it cannot tell which were excused.
	observed bool
	// orphans are the services that are removed last, once nothing can fail.
	orphans []string
	// leaving holds the services that are removed early, and whose replicas must have ended before anything begins, by ID.
	// stopping names one that still has some. A host waits by itself for their data, but not for an address or a port of its own
	// network, and none of protocol 3 does.
	leaving  map[string]string
	stopping string
}

// stepProgress is how far one step has come.
type stepProgress struct {
	step
	begun bool // the daemon has the spec
	api.ReplicaCount
	waiting   *swarm.Task // the one that is Awaited
	done      bool
	runs      string // the last and the next of a scheduled job
	failed    *serviceError
	blockedBy *api.Dependency // what holds it up, or would if it had to begin

	failures map[string]swarm.Task // by ID, since the daemon keeps only a few
	unplaced time.Time             // since when; zero if it is not
	doubted  time.Time             // when a replica last failed, or could have unseen
	unheard  time.Time             // since when a replica's daemon is down; zero if none is
	stage    string                // of the waiting task
	entered  time.Time             // that stage
	slow     string                // what it does, if that takes long
}

// serviceError says why a service has failed.
type serviceError struct {
	service string
	reason  string
	task    *swarm.Task // whose log may tell more
}

func (e *serviceError) Error() string { return e.service + " has failed: " + e.reason }

// newRollout follows a plan. earlier are the tasks that had ended when that was made.
func newRollout(p plan, earlier []string) *rollout {
	r := &rollout{ignoredTasks: map[string]bool{}, leaving: map[string]string{}}
	for _, st := range p {
		if st.Action != remove {
			r.services = append(r.services, &stepProgress{step: st, begun: st.Action == keep, failures: map[string]swarm.Task{}})
		} else if !st.RemoveFirst {
			r.orphans = append(r.orphans, st.Spec.Name)
		}

		overlaps := st.Spec.UpdateConfig != nil && st.Spec.UpdateConfig.Order == swarm.UpdateOrderStartFirst
		if st.RemoveFirst && !overlaps {
			r.leaving[st.ID] = st.Spec.Name
		}
	}

	for _, id := range earlier {
		r.ignoredTasks[id] = true
	}
	return r
}

// endedTasks returns the IDs of the tasks that have ended.
func (s *clusterState) endedTasks() (ids []string) {
	for _, t := range s.tasks {
		if hasEnded(t) {
			ids = append(ids, t.ID)
		}
	}
	return ids
}

// observe takes in the stack's state.
func (r *rollout) observe(s *clusterState, now time.Time) {
	for _, p := range r.services {
		if there := s.service(p.Spec.Name); p.begun && there != nil {
			tasks := s.tasksOf(there)
			p.ReplicaCount = s.replicaCounts[there.ID]
			p.waiting = find(tasks, func(t *swarm.Task) bool { return t.ID == p.Awaited })
			if u := there.UpdateStatus; u != nil {
				p.runs = u.Message
			}
			p.watch(s, now)
			r.recordFailures(p, s, tasks, now)

			steady := !p.isResponsible() || p.Running == 0 || p.doubted.IsZero() || now.Sub(p.doubted) >= steadyFor
			p.done = p.Whole() && !isUpdating(there) && steady
		}
	}

	for _, p := range r.services {
		if gone := s.service(p.Spec.Name) == nil && p.ID != "" && p.Action != replace; (p.begun || gone) && p.failed == nil {
			p.failed = r.evaluate(p, s, now)
		}
	}
	for _, p := range r.services {
		p.blockedBy = r.blockingDependency(p)
	}

	r.stopping, r.observed = "", true
	for _, t := range s.tasks {
		if !hasEnded(t) && !s.isOnDownHost(t) {
			r.stopping = cmp.Or(r.stopping, r.leaving[t.ServiceID])
		}
	}
}

// recordFailures notes the failures of a service's replicas. One whose daemon is down may have failed too, so that is waited for a while.
func (r *rollout) recordFailures(p *stepProgress, s *clusterState, tasks []swarm.Task, now time.Time) {
	for _, t := range tasks {
		if _, known := p.failures[t.ID]; !known && api.TaskFailure(t, mayComplete(p.Spec)) != "" && !r.ignoredTasks[t.ID] {
			p.failures[t.ID], p.doubted, r.ignoredTasks[t.ID] = t, now, !r.observed
		}
	}

	if !slices.ContainsFunc(tasks, func(t swarm.Task) bool {
		return !hasEnded(t) && s.node(t.NodeID).Status.State == swarm.NodeStateUnknown
	}) {
		p.unheard = time.Time{}
	} else if p.unheard = cmp.Or(p.unheard, now); now.Sub(p.unheard) < unplacedFor {
		p.doubted = now
	}
}

// watch notices a replica that stays in one state for long.
func (p *stepProgress) watch(s *clusterState, now time.Time) {
	t := p.waiting
	if p.slow = ""; t == nil || t.NodeID == "" {
		return
	}
	if stage := t.ID + " " + string(t.Status.State); stage != p.stage {
		p.stage, p.entered = stage, now
	}
	if now.Sub(p.entered) < slowAfter {
		return
	}

	switch host := s.node(t.NodeID).Description.Hostname; t.Status.State {
	case swarm.TaskStatePreparing:
		p.slow = fmt.Sprintf("%s is still getting the image: minictl --node %[1]s pull %s shows how that goes", host, t.Spec.ContainerSpec.Image)
	case swarm.TaskStateStarting:
		p.slow = fmt.Sprintf("its replica on %s is not ready yet: see minictl service logs %s", host, p.Spec.Name)
	case swarm.TaskStateRunning:
		p.slow = fmt.Sprintf("its replica on %s has not completed yet: see minictl service logs %s", host, p.Spec.Name)
	default:
		p.slow = fmt.Sprintf("its replica on %s has not started yet: see minictl service ps --no-trunc %s", host, p.Spec.Name)
	}
}

// evaluate returns why a service that has begun has failed, or nil.
func (r *rollout) evaluate(p *stepProgress, s *clusterState, now time.Time) *serviceError {
	there := s.service(p.Spec.Name)
	switch {
	case there == nil:
		return &serviceError{service: p.Spec.Name, reason: "it was removed meanwhile"}
	case !s.hasApplied(p.step): // by a user, or the daemon has rolled it back
		return p.lastFailure("it was changed meanwhile")
	case isPaused(there):
		return p.lastFailure(there.UpdateStatus.Message)
	case p.Stopped:
		return p.lastFailure("it has stopped")
	case p.done:
		p.unplaced = time.Time{}
		return nil
	}

	if r.othersStarting(p) {
		for id := range p.failures {
			r.ignoredTasks[id] = true
		}
	}
	if r.countFailures(p) >= tolerated*max(p.Wanted-p.Running-p.Completed, 1) {
		return p.lastFailure("")
	}

	switch why := p.stuck(s, there); {
	case why == "":
		p.unplaced = time.Time{}
	case p.unplaced.IsZero():
		p.unplaced = now
	case now.Sub(p.unplaced) >= unplacedFor:
		return &serviceError{service: p.Spec.Name, reason: why}
	}
	return nil
}

// stuck says why a service gets no further by itself, or returns "".
func (p *stepProgress) stuck(s *clusterState, there *swarm.Service) string {
	stranded := func(t swarm.Task) bool { return !hasEnded(t) && s.isOnDownHost(t) }

	switch t := p.waiting; {
	case t != nil && t.Status.State == swarm.TaskStatePending:
		return t.Status.Err
	case t != nil && t.DesiredState == swarm.TaskStateReady && slices.ContainsFunc(s.tasks, stranded): // its predecessor may run on
		return t.Status.Err
	case t == nil && !isUpdating(there) && !p.Whole():
		return "it lacks replicas: see minictl service ps --no-trunc " + p.Spec.Name
	}
	return ""
}

// othersStarting reports whether a service but p is on its first attempt.
func (r *rollout) othersStarting(p *stepProgress) bool {
	return slices.ContainsFunc(r.services, func(o *stepProgress) bool {
		return o != p && o.begun && o.failed == nil && !o.Whole() && len(o.failures) == 0
	})
}

func (r *rollout) countFailures(p *stepProgress) (n int) {
	for id := range p.failures {
		if !r.ignoredTasks[id] {
			n++
		}
	}
	return n
}

// lastFailure returns the error of the task that failed last, or otherwise if none has.
func (p *stepProgress) lastFailure(otherwise string) *serviceError {
	if len(p.failures) == 0 {
		return &serviceError{service: p.Spec.Name, reason: otherwise}
	}

	t := slices.MaxFunc(slices.Collect(maps.Values(p.failures)), func(a, b swarm.Task) int {
		return cmp.Or(a.Status.Timestamp.Compare(b.Status.Timestamp), cmp.Compare(a.ID, b.ID))
	})
	return &serviceError{service: p.Spec.Name, reason: api.TaskFailure(t, false), task: &t}
}

// readySteps returns the steps that may begin now.
func (r *rollout) readySteps() (out []*stepProgress) {
	for _, p := range r.services {
		if !p.begun && p.blockedBy == nil && r.stopping == "" {
			out = append(out, p)
		}
	}
	return out
}

// blockingDependency returns a dependency that a step waits for, or nil. As in compose, an unchanged one passes on its own.
func (r *rollout) blockingDependency(p *stepProgress) *api.Dependency {
	for _, d := range p.DependsOn {
		switch on := r.progressOf(d.Service); {
		case on == nil, on.failed != nil && !d.Required:
		case !on.begun, on.failed != nil, !on.meets(d.Condition):
			return &d
		case on.Action == keep && on.blockedBy != nil:
			return on.blockedBy
		}
	}
	return nil
}

// meets reports whether a service is as far as a condition of depends_on asks.
func (p *stepProgress) meets(condition api.Condition) bool {
	switch condition {
	case api.ConditionCompleted:
		return p.Completed >= p.Wanted
	case api.ConditionHealthy:
		return p.Whole()
	}
	return p.Started >= p.Wanted
}

func (r *rollout) progressOf(name string) *stepProgress {
	if i := slices.IndexFunc(r.services, func(p *stepProgress) bool { return p.Spec.Name == name }); i >= 0 {
		return r.services[i]
	}
	return nil
}

// fatalError returns the failure that ends the rollout, or nil. A service that the plan does not touch ends it only by holding up
// another: a fault that was there before must not undo an unrelated update. Nor does one that is marked as optional.
func (r *rollout) fatalError() *serviceError {
	for _, p := range r.services {
		if p.failed != nil && p.isResponsible() && !r.isOptional(p) {
			return p.failed
		}

		if d := p.blockedBy; !p.begun && d != nil && r.progressOf(d.Service).failed != nil {
			return r.progressOf(d.Service).failed
		}
	}
	return nil
}

// isOptional reports whether a service has dependents, and none requires it.
func (r *rollout) isOptional(p *stepProgress) bool {
	required := map[bool]bool{}
	for _, o := range r.services {
		for _, d := range o.DependsOn {
			if d.Service == p.Spec.Name {
				required[d.Required] = true
			}
		}
	}
	return required[false] && !required[true]
}

// pending returns the services that have neither succeeded nor failed.
func (r *rollout) pending() []*stepProgress {
	return slices.DeleteFunc(slices.Clone(r.services), func(p *stepProgress) bool { return p.done || p.failed != nil })
}

// isReady reports whether all replicas are, although updates may still be verified.
func (r *rollout) isReady() bool {
	return r.failures() == nil && !slices.ContainsFunc(r.pending(), func(p *stepProgress) bool { return !p.begun || !p.Whole() })
}

// status says in a few words where a step stands.
func (r *rollout) status(p *stepProgress) string {
	switch {
	case p.failed != nil:
		return "failed"
	case !p.begun && r.stopping != "":
		return "waits for " + r.stopping + " to stop"
	case !p.begun && p.blockedBy != nil:
		return "waits for " + p.blockedBy.Service
	case !p.begun:
		return ""
	case p.done && api.Scheduled(&p.Spec):
		return "scheduled, " + p.runs
	case p.done && p.Spec.Labels[api.LabelStopped] == "true":
		return "stopped"
	case p.done && p.Completed > 0 && p.Running == 0:
		return "completed"
	case p.done:
		return fmt.Sprintf("running (%d/%d)", p.Running, p.Wanted)
	case p.Whole():
		return "verifying the update"
	case p.waiting != nil && p.waiting.Status.Err != "":
		return "waits: " + p.waiting.Status.Err
	case p.slow != "":
		return p.slow
	case len(p.failures) > 0:
		return "restarting after: " + p.lastFailure("").reason
	}
	return fmt.Sprintf("starting (%d/%d)", p.Running+p.Completed, p.Wanted)
}

// failures returns the errors of the services that have failed and are not optional.
func (r *rollout) failures() error {
	var all []error
	for _, p := range r.services {
		if p.failed != nil && !r.isOptional(p) {
			all = append(all, p.failed)
		}
	}
	return errors.Join(all...)
}
