package planning

import (
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
	"github.com/minictl/minictl/cmd/internal/services/verdict"
)

// This file plans and follows the steps that bring a replica of each service to one host. The orchestrator does the work: see
// object.Service.MoveTo.

// moveTarget returns the ID of the node that an operation names, or "" if it is no move.
func (s *State) moveTarget(req api.StackOperation) (string, error) {
	if req.Verb != api.VerbMove {
		return "", nil
	}
	target := object.Node{Node: s.Node(req.Host)}
	if !schedule.Available(target) {
		return "", apierror.Conflict("no host named %.80q is ready and active: see minictl node ls", req.Host)
	}
	return target.ID, nil
}

// moveStep leaves out a service that does not run, because a move must start nothing.
func moveStep(current api.Rollout, nodeID string) Step {
	spec := current.Service.Spec
	if current.IsOneShot() || current.Stopped || current.Wanted == 0 || IsGlobal(spec) || spec.Labels[api.LabelStopped] == "true" {
		return Step{Action: skip}
	}
	return Step{Action: start, Edit: serviceEdit{MoveTo: nodeID, EarlierUpdate: current.Service.UpdateStatus}}
}

// observeMove updates IsMoving. It fails the step if the orchestrator has given the request up.
func (p *StepProgress) observeMove(state *State) {
	target, service := p.Edit.MoveTo, state.Stored[p.ID]
	if target == "" || service == nil || p.Done { // the verdict reports a service that is gone
		p.IsMoving = false
		return
	}

	tasks := xslices.Filter(state.Tasks, func(t *object.Task) bool { return t.Service == p.ID })
	hasArrived := slices.ContainsFunc(tasks, func(t *object.Task) bool { return t.Node == target && t.Wanted() && t.Serves() })
	p.IsMoving = service.MoveTo != "" || !hasArrived

	mayArrive := slices.ContainsFunc(tasks, func(t *object.Task) bool {
		return t.Wanted() && (t.Node == "" || t.Node == target && state.IsUp(target))
	})
	if service.MoveTo != "" || mayArrive || p.Failed != nil {
		return
	}

	p.Failed = &ServiceError{
		Service: p.Spec.Name,
		Reason:  "it has not moved to " + state.hostname(target) + ": see minictl service ps --no-trunc " + p.Spec.Name,
	}
	if len(tasks) == 0 {
		return
	}
	if attempt := slices.MaxFunc(tasks, object.Older); attempt.Node == target {
		p.Failed.Replica = verdict.FailureAt(attempt)
	}
}
