package servicestatus

import "github.com/minictl/minictl/cmd/internal/services/object"

// OnItsWay reports whether a missing replica only takes the usual steps of a new spec: it waits for its predecessor to stop, or
// starts for the first time with that spec.
func (r Replica) OnItsWay() bool {
	if len(r.tasks) == 0 {
		return r.State == Starting
	}

	newest := r.tasks[0]
	isRestart := len(r.tasks) > 1 && r.tasks[1].Version == newest.Version
	awaitsPredecessor := r.State == Waiting && newest.WaitsFor == object.WaitPredecessor
	return !isRestart && (r.State == Starting || awaitsPredecessor)
}
