package execution

import (
	"context"
	"errors"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
)

// This file is the part of the rolloutRunner that only operations need.

// applyOperationStep edits or removes a step's service, and records that in the stack's journal.
func (r *rolloutRunner) applyOperationStep(ctx context.Context, state *planning.State, st planning.Step) error {
	ctx = api.WithRequester(ctx, r.plan.Requester)
	markBegun := r.beginStepGuard(st.Spec.Name)
	current := state.Service(st.Spec.Name)

	var summary string
	var err error
	switch {
	case current != nil && current.ID == st.ID && st.Edit.MoveTo != "":
		summary = "move " + st.Spec.Name + " to " + state.Node(st.Edit.MoveTo).Description.Hostname
		err = r.Services.WithGuard(markBegun).ServiceMove(ctx, st.ID, st.Edit.MoveTo)
	case current == nil || current.ID != st.ID || st.Action != api.ActionDown && !st.WritesTo(current.Spec):
		_, err = store.Update(ctx, r.store(), func() (store.Txn, error) { return markBegun(ctx, store.ReadFromLeader) })
	case st.Edit.Content != nil:
		err = r.Services.WithGuard(markBegun).Contents().GiveCurrentVersion(ctx, st.Edit.Content, st.ID)
	case st.Action == api.ActionDown:
		summary = "remove service " + st.Spec.Name
		err = r.Services.WithGuard(markBegun).ServiceRemove(ctx, st.ID)
	default:
		spec := st.Edited(current.Spec)
		summary = planning.DescribeUpdate(current.Spec, spec)
		options := api.ServiceOptions{Silence: []api.Code{api.CodeDowntime, api.CodeLocalImage}, StartStopped: st.StartsStopped}
		response, updateErr := r.Services.WithGuard(markBegun).ServiceUpdate(ctx, st.ID, current.Version.Index, spec, options)
		r.warnings = append(r.warnings, response.Warnings...)
		err = updateErr
	}
	if errdefs.IsNotFound(err) && st.Action == api.ActionDown {
		return errStackChanged // the next pass finds the service gone
	}

	if summary == "" && len(st.Edit.Restarts) > 0 {
		summary = "restart " + st.Spec.Name
	}
	if err == nil && summary != "" && r.stackName != "" {
		r.records().RecordChange(ctx, r.stackName, summary)
	}
	return err
}

// restartReplicas asks for the next restart of each step that restarts its replicas in their containers.
func (r *rolloutRunner) restartReplicas(ctx context.Context, state *planning.State) error {
	for _, p := range r.rollout.Services {
		if !p.Begun || p.Done || p.Failed != nil || len(p.Edit.Restarts) == 0 {
			continue
		}
		next, warnings := p.NextRestart(state)
		r.warnings = append(r.warnings, warnings...)
		if next != nil {
			if err := r.Services.WithGuard(r.phaseGuard).TaskRestart(ctx, next); err != nil {
				return err
			}
		}
	}
	return nil
}

// finishOperation records the end of an operation's phase in h. After the services of a removal, it removes the rest.
func (r *rolloutRunner) finishOperation(ctx context.Context, state *planning.State, h *records.History, failure error) error {
	if failure == nil && r.plan.Removal != nil {
		save := func(ctx context.Context) error { return r.save(ctx, h) }
		var interruption error
		failure, interruption = r.Remover.Remove(api.WithRequester(ctx, r.plan.Requester), r.stackName, r.plan, h.Rollout, save)
		if interruption != nil {
			return interruption // the next pass, or the next leader, begins the cleanup again
		}
	}

	if r.plan.Content() != nil {
		rollback, err := r.finishContent(ctx, state, h, failure)
		if err != nil {
			return err
		}
		if len(rollback) > 0 {
			return r.startRollback(state, h, rollback, nil)
		}
	}

	if failure == nil {
		h.SetRolloutState(api.ReleaseDeployed)
		return nil
	}
	h.Rollout.Error = apierror.Sentence(failure)
	if cause, isOfService := errors.AsType[*planning.ServiceError](failure); isOfService {
		h.Rollout.Error = r.rollout.ProgressOf(cause.Service).OperationFailure()
	}
	r.Log.Info("an operation has failed", "stack", r.stackName, "verb", h.Rollout.Verb, "err", h.Rollout.Error)
	h.SetRolloutState(api.ReleaseFailed)
	return nil
}
