package orchestrate

import (
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// stop ends the tasks of a stopped service. They stay in their slots with their logs. Once the service is started, each that has
// not done its work runs again or gets a successor, whatever its restart policy.
func (d *draft) stop(s *object.Service, tasks []*object.Task) {
	if s.Update != nil || s.HasMoveRequest() { // there is nothing left to replace or to move
		s.Update, s.Rebalance = nil, false
		s.Evacuate, s.MoveTo = "", ""
		d.changed = true
	}

	for _, t := range tasks {
		if t.Desired == swarm.TaskStateRemove || done(t) || t.Finished() {
			continue
		}
		makeNewest(t, tasks)
		t.Displaced = true
		d.end(t, "")
	}
}

// obeyRestart stops a task that is to be restarted. It then runs again like one whose service was stopped and started.
func (d *draft) obeyRestart(t *object.Task, tasks []*object.Task) {
	if !t.Restart {
		return
	}
	t.Restart = false
	d.changed = true
	if t.Desired != swarm.TaskStateRemove && !done(t) {
		makeNewest(t, tasks)
		t.Displaced = true
		d.end(t, "")
	}
}

// obeyStartRequest starts a stopped service whose only replica a user wants to start by its container.
func (d *draft) obeyStartRequest(s *object.Service, tasks []*object.Task) {
	isRequested := func(t *object.Task) bool {
		return t.Ended() && isStartRequested(t) && t.Status.StartRequested == s.Version
	}
	if !s.Stopped || !volumebinding.Single(&s.Spec) || !slices.ContainsFunc(tasks, isRequested) {
		return
	}

	s.Stopped = false
	s.Version++
	s.Updated = d.now
	d.changed = true
}
