package planning

import (
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
)

// This file paces a step that restarts its replicas in their containers, one after the other.

// NextRestart returns the task to restart now, if any, and updates IsRestarting. It is derived from the stored tasks alone, so that a new
// leader restarts none twice. A replica that cannot come back is neither ended nor waited for, and gets a warning.
func (p *StepProgress) NextRestart(state *State) (next *object.Task, warnings []string) {
	p.IsRestarting = true
	for _, run := range p.Edit.Restarts {
		ofReplica := xslices.Filter(state.Tasks, func(t *object.Task) bool { return t.Service == p.ID && t.Place() == run.Place })
		oldRun := slices.IndexFunc(ofReplica, run.awaitsRestart)
		if len(ofReplica) == 0 || oldRun < 0 && slices.ContainsFunc(ofReplica, run.isSucceededBy) {
			continue
		}

		newest := slices.MaxFunc(ofReplica, object.Older)
		if why := state.whyCannotRunAgain(newest); why != "" {
			warnings = append(warnings, state.hostname(newest.Host())+" "+why+": the replica of "+p.shortName()+" there is not restarted")
			continue
		}
		if oldRun >= 0 {
			next = ofReplica[oldRun]
		}
		return next, warnings
	}
	p.IsRestarting = false
	return nil, warnings
}

func (run replicaRun) isCurrentIn(t *object.Task) bool {
	return t.ID == run.Task && t.Status.Run == run.Run
}

// awaitsRestart reports whether a task is still in the run, and has yet to be asked to end it.
func (run replicaRun) awaitsRestart(t *object.Task) bool {
	return run.isCurrentIn(t) && t.Wanted() && !t.Ended() && !t.Restart
}

// isSucceededBy reports whether a task shows that the replica is back after the run, or has done its work.
func (run replicaRun) isSucceededBy(t *object.Task) bool {
	// A periodic program's run may be too short to be seen.
	hasStarted := !run.isCurrentIn(t) && t.Wanted() && (t.Serves() || t.Rules().Periodic)
	return hasStarted || t.Finished() && !t.Restart
}

// whyCannotRunAgain says what keeps a task's host from starting the replica, or returns "".
func (s *State) whyCannotRunAgain(t *object.Task) string {
	host := object.Node{Node: s.Node(t.Host())}
	switch {
	case t.Host() == "":
		return "" // the verdict reports a replica that finds no host
	case !s.IsUp(t.Host()):
		return "is down"
	case host.Spec.Availability == swarm.NodeAvailabilityPause:
		return "is paused"
	case host.Spec.Availability == swarm.NodeAvailabilityDrain:
		return "is drained"
	case t.For != "" && t.Spec.Placement != nil && !schedule.Meets(t.Spec.Placement.Constraints, host):
		return "no longer meets the constraints"
	}
	return ""
}
