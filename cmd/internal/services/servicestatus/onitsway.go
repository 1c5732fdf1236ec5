package servicestatus

import (
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

// OnItsWay reports whether a missing replica only takes the usual steps of a new spec: it waits for its predecessor to stop, or
// starts for the first time with that spec.
func (r Replica) OnItsWay() bool {
	if len(r.tasks) == 0 {
		return r.State == Starting
	}

	newest := r.tasks[0]
	isRestart := len(r.tasks) > 1 && r.tasks[1].Version == newest.Version || newest.Status.Run > newest.FirstRun
	isHeldByHost := newest.State() == swarm.TaskStateStarting && !newest.Status.SecondServer
	awaitsPredecessor := r.State == Waiting && (newest.WaitsFor == object.WaitPredecessor || isHeldByHost)
	return !isRestart && !r.Unhealthy && (r.State == Starting || awaitsPredecessor)
}

// IsResuming reports whether a replica is missing only because it was stopped on purpose, as for a move or a restore of its data.
func (r Replica) IsResuming() bool {
	if !r.Missing() || len(r.tasks) == 0 {
		return false
	}
	wasDisplaced := len(r.tasks) > 1 && r.tasks[1].Displaced && !r.tasks[1].Status.Started.IsZero()
	if newest := r.tasks[0]; newest.Status.Run > 0 {
		wasDisplaced = newest.Resumes()
	}
	return r.tasks[0].WaitsFor == object.WaitHold || (wasDisplaced && r.State == Starting)
}
