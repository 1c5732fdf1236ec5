package orchestrate

import (
	"cmp"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

// progress is how far an update has come, as it follows from the slots' tasks.
type progress struct {
	old     []*slot        // still have a task of an earlier spec, and no successor has been tried
	retried []*slot        // the same, but one has been tried and has failed
	tried   []*object.Task // the first task of the present version in each slot where it replaces another
	failed  []*object.Task // those of tried that ended before they ran, or soon after
	under   int            // slots that an earlier update, or a move, has left without a task that runs, or with two
}

func (p *plan) progress(s *object.Service, slots []*slot, monitor time.Duration) progress {
	var pr progress
	for _, sl := range slots {
		i := slices.IndexFunc(sl.tasks, func(t *object.Task) bool {
			stopped := !t.Wanted() && !failed(t) && t.Status.Started.IsZero() // before it was known if it comes up
			return t.Version == s.Version && t.Replaces != "" && p.tasks[t.ID] != nil && !stopped
		})
		if i >= 0 {
			t := sl.tasks[i]
			pr.tried = append(pr.tried, t)
			if failed(t) && (t.Status.Started.IsZero() || t.Status.Time.Sub(t.Status.Started) <= monitor) {
				pr.failed = append(pr.failed, t)
			}
		}

		last := sl.head
		if last == nil {
			last = sl.newest()
		}
		if i < 0 && sl.head != nil && (sl.heir != nil || last.Replaces != "" && last.Delay == 0 && !running(last) && !p.outdated(s, last)) {
			pr.under++
		}
		if last == nil || last == sl.away || sl.heir != nil || !p.outdated(s, last) {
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

// update replaces what is outdated, a few slots at a time, and ends, pauses or undoes the update when it is time to.
func (p *plan) update(s *object.Service, slots []*slot) {
	c := updateConfig(s)
	pr := p.progress(s, slots, c.Monitor)

	if underway(s) {
		if t := tooMany(pr, c); t != nil {
			p.giveIn(s, c.FailureAction, t)
			return
		}
		if len(pr.old) == 0 {
			p.complete(s, pr, c)
		}
	}

	if paused(s) || len(pr.old)+len(pr.retried) == 0 {
		return
	}
	if s.Update == nil {
		p.status(s, swarm.UpdateStateUpdating, "update in progress")
	}

	for _, sl := range pr.retried {
		p.replace(s, sl)
	}

	free := int(c.Parallelism) - p.busy(pr, c.Delay)
	if c.Parallelism == 0 {
		free = len(pr.old)
	}

	slices.SortStableFunc(pr.old, func(a, b *slot) int { return first(!serves(a), !serves(b)) })
	for _, sl := range pr.old {
		if sl.head != nil && sl.head.Node == "" { // it waits, perhaps for just this update
			p.replace(s, sl)
		} else if free > 0 {
			p.replace(s, sl)
			free--
		}
	}
}

func serves(sl *slot) bool { return sl.head != nil && running(sl.head) }

// busy counts the slots whose successor has not come up yet, or has within the delay.
func (p *plan) busy(pr progress, delay time.Duration) int {
	n := pr.under
	for _, t := range pr.tried {
		if !tried(t) {
			n++
		} else if wait := delay - p.since(t); wait > 0 {
			n++
			p.look(wait)
		}
	}
	return n
}

// tried reports whether it is known if the task comes up.
func tried(t *object.Task) bool { return object.Rank(t.State()) >= object.Rank(swarm.TaskStateRunning) }

// replace gives the slot a task of the present spec.
func (p *plan) replace(s *object.Service, sl *slot) {
	switch {
	case sl.more:
	case sl.head == nil: // the last one has ended, and was not to be started again
		last := sl.newest()
		t := p.create(s, sl)
		t.Replaces = last.ID
		p.place(t, last, false)
	case sl.head.Node == "":
		last := sl.head
		t := p.create(s, sl)
		t.Replaces = last.ID
		p.forget(last)
		p.assign(t)
	case p.retry(s, sl):
		p.follow(s, sl, !stopFirst(s))
	}
}

// tooMany returns the task whose failure is one too many; nil: the update may go on.
func tooMany(pr progress, c swarm.UpdateConfig) *object.Task {
	all := len(pr.tried) + len(pr.old)
	if len(pr.failed) == 0 || c.FailureAction == swarm.UpdateFailureActionContinue ||
		float32(len(pr.failed))/float32(all) <= c.MaxFailureRatio {
		return nil
	}
	return slices.MaxFunc(pr.failed, func(a, b *object.Task) int {
		return cmp.Or(a.Status.Time.Compare(b.Status.Time), cmp.Compare(a.ID, b.ID))
	})
}

// giveIn pauses the update, or undoes it. An update that undoes another is only paused.
func (p *plan) giveIn(s *object.Service, action swarm.FailureAction, t *object.Task) {
	because := " due to failure or early termination of task " + t.ID
	switch {
	case s.Update.State == swarm.UpdateStateRollbackStarted:
		p.status(s, swarm.UpdateStateRollbackPaused, "rollback paused"+because)
	case action == swarm.UpdateFailureActionRollback && s.Previous != nil:
		s.Endpoint = endpointBefore(s)
		s.Spec, s.Previous = *s.Previous, nil
		s.Auth, s.PreviousAuth = s.PreviousAuth, ""
		s.Version++
		s.Updated = p.Now
		p.status(s, swarm.UpdateStateRollbackStarted, "update rolled back"+because)
	default:
		p.status(s, swarm.UpdateStatePaused, "update paused"+because)
	}
}

// endpointBefore is the service's endpoint with the ports that its previous spec names. One that was chosen freely is kept.
func endpointBefore(s *object.Service) swarm.Endpoint {
	e := s.Endpoint
	var spec swarm.EndpointSpec
	if s.Previous.EndpointSpec != nil {
		spec = *s.Previous.EndpointSpec
	}
	if equal(reach(e), reach(swarm.Endpoint{Spec: spec})) {
		return e
	}

	e.Spec, e.Ports = spec, nil
	for _, port := range reach(e).Ports {
		if port.PublishedPort == 0 {
			for _, had := range s.Endpoint.Ports {
				if had.TargetPort == port.TargetPort && had.Protocol == port.Protocol && had.PublishMode == port.PublishMode {
					port.PublishedPort = had.PublishedPort
				}
			}
		}
		e.Ports = append(e.Ports, port)
	}
	return e
}

// complete ends the update when the last task has been up for as long as it is watched.
func (p *plan) complete(s *object.Service, pr progress, c swarm.UpdateConfig) {
	back := s.Update.State == swarm.UpdateStateRollbackStarted
	if len(pr.tried) == 0 && !back { // nothing had to be replaced
		s.Update = nil
		p.changed = true
		return
	}

	for _, t := range pr.tried {
		if !tried(t) {
			return
		}
		if wait := c.Monitor - p.since(t); wait > 0 {
			p.look(wait)
			return
		}
	}

	if back {
		p.status(s, swarm.UpdateStateRollbackCompleted, "rollback completed")
	} else {
		p.status(s, swarm.UpdateStateCompleted, "update completed")
	}
}

// status writes down how the update is.
func (p *plan) status(s *object.Service, state swarm.UpdateState, message string) {
	u := swarm.UpdateStatus{StartedAt: &p.Now}
	if s.Update != nil && s.Update.StartedAt != nil {
		u.StartedAt = s.Update.StartedAt
	}
	if state == swarm.UpdateStateCompleted || state == swarm.UpdateStateRollbackCompleted {
		u.CompletedAt = &p.Now
	}
	u.State, u.Message = state, message
	s.Update = &u
	p.changed = true
}

func underway(s *object.Service) bool {
	return s.Update != nil && (s.Update.State == swarm.UpdateStateUpdating || s.Update.State == swarm.UpdateStateRollbackStarted)
}

func paused(s *object.Service) bool {
	return s.Update != nil && (s.Update.State == swarm.UpdateStatePaused || s.Update.State == swarm.UpdateStateRollbackPaused)
}

// unfinished reports whether there are tasks that an update is to replace, or would if it were not paused.
func unfinished(s *object.Service) bool { return underway(s) || paused(s) }

// updateConfig is how the present update, or rollback, is to go, with docker's defaults.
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

func stopFirst(s *object.Service) bool { return updateConfig(s).Order != swarm.UpdateOrderStartFirst }
