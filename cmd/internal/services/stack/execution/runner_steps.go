package execution

import (
	"context"
	"fmt"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/control"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
)

// This file is the part of the rolloutRunner that creates, updates and removes services. A step of the plan has "begun"
// once its service has the new spec. The stack's record marks the steps that have begun, so that no leader repeats one.

// nextSteps returns the steps to apply now. markBegun is set if they are steps that give services their new specs.
func (r *rolloutRunner) nextSteps(state *planning.State) (steps []planning.Step, markBegun bool) {
	// Free ports, routes and data first. In the order of depends_on, the service that takes them over might come before
	// the service that gives them up.
	if freeing := r.freeingSteps(state); len(freeing) > 0 {
		return freeing, false
	}

	for _, progress := range r.rollout.ReadySteps() {
		steps = append(steps, progress.Step)
	}
	return steps, true
}

// freeingSteps returns the removals that are due, and extra updates that only take ports or routes away from a service.
func (r *rolloutRunner) freeingSteps(state *planning.State) []planning.Step {
	var steps []planning.Step
	for _, st := range r.plan.Steps {
		current := state.Service(st.Spec.Name)
		if current == nil {
			continue
		}

		if st.Action != api.ActionRemove {
			hasPortsToFree := slices.ContainsFunc(planning.PortsOf(current.Spec), st.FreesPort)
			if hasPortsToFree && !r.rollout.ProgressOf(st.Spec.Name).Begun {
				spec := planning.WithoutPorts(state.WithNetworkNames(current.Spec), st.FreedPorts)
				steps = append(steps, planning.Step{Action: api.ActionUpdate, ReleaseService: api.ReleaseService{Spec: spec}})
			}
			continue
		}

		switch {
		case current.ID != st.ID:
			// This is a new service with the same name, not the service that the plan removes.
		case st.RemoveFirst || len(r.rollout.Pending()) == 0:
			// A removal that frees nothing comes last, when no other step can fail any more.
			steps = append(steps, st)
		case st.HandsOverRoutes:
			steps = append(steps, r.rollout.RouteHandoverSteps(state.WithNetworkNames(current.Spec))...)
		}
	}
	return steps
}

// applySteps applies steps in order, and stops at the first error.
func (r *rolloutRunner) applySteps(ctx context.Context, state *planning.State, steps []planning.Step, markBegun bool) error {
	if err := r.Cluster.LoadSecretsAndConfigs(ctx, state); err != nil {
		return err
	}
	for _, st := range steps {
		if err := r.applyStep(ctx, state, st, markBegun); err != nil {
			return fmt.Errorf("%s %s: %w", st.Action, st.Spec.Name, err)
		}
	}
	return r.Services.Cluster.Synced(ctx)
}

// applyStep creates, updates or removes a step's service. It does not wait for the replicas.
func (r *rolloutRunner) applyStep(ctx context.Context, state *planning.State, st planning.Step, markBegun bool) error {
	if st.IsOperationStep() {
		return r.applyOperationStep(ctx, state, st)
	}

	current := state.Service(st.Spec.Name)
	if current != nil && st.Action == api.ActionCreate && !state.Owns(current.Spec.Labels) {
		return apierror.Conflict("a service of that name has been created meanwhile, and is not of this stack")
	}

	if current != nil && (st.Action == api.ActionRemove || st.Action == api.ActionReplace) {
		err := r.Services.WithGuard(r.phaseGuard).ServiceRemove(ctx, current.ID)
		if err != nil && !errdefs.IsNotFound(err) {
			return err
		}
		if st.Action == api.ActionRemove {
			return nil
		}
		current = nil // A replaced service is created again below.
	}

	options, err := r.serviceOptions(st, current)
	if err != nil {
		return err
	}
	writer := r.serviceWriter(st, markBegun)
	spec := state.WithSecretAndConfigIDs(st.Spec)

	if current == nil {
		response, err := writer.ServiceCreate(ctx, spec, options)
		r.warnings = append(r.warnings, response.Warnings...)
		return err
	}
	response, err := writer.ServiceUpdate(ctx, current.ID, current.Version.Index, spec, options)
	r.warnings = append(r.warnings, response.Warnings...)
	return err
}

// serviceOptions returns the options for writing a step's spec. current is nil if the service is to be created.
func (r *rolloutRunner) serviceOptions(st planning.Step, current *swarm.Service) (api.ServiceOptions, error) {
	// These warnings are meant for an update of a single service. The deploy has chosen the update order, the image's
	// digest and the routes with knowledge of the whole stack.
	options := api.ServiceOptions{Silence: []api.Code{api.CodeDowntime, api.CodeLocalImage, api.CodeRoutesLost, api.CodeStopped}}
	options.StartStopped = st.StartsStopped
	options.DefersStart = st.DefersStart
	options.UndoesRollout = r.phase == api.ReleaseRollingBack
	options.SwitchStorage = true // CheckData has passed the plan

	if sealed := r.plan.Auth[st.Spec.Name]; sealed != nil {
		plaintext, err := r.Services.Sealer.Open(sealed)
		if err != nil {
			return options, fmt.Errorf("open its registry credentials: %w", err)
		}
		options.RegistryAuth = string(plaintext)
	}

	if r.phase == api.ReleaseRollingBack && current != nil && current.PreviousSpec != nil {
		returnsToPreviousRegistry := planning.SameRegistry(*current.PreviousSpec, st.Spec) && !planning.SameRegistry(current.Spec, st.Spec)
		if returnsToPreviousRegistry {
			// The service's current credentials are for the failed release's registry.
			options.RegistryAuthFrom = string(swarm.RegistryAuthFromPreviousSpec)
		}
	}
	return options, nil
}

// serviceWriter returns the service API through which a step's spec is written. Each write through it commits in one
// transaction with the conditions and changes of a guard.
func (r *rolloutRunner) serviceWriter(st planning.Step, markBegun bool) *control.Control {
	guard := control.Guard(r.phaseGuard)
	if markBegun {
		guard = r.beginStepGuard(st.Spec.Name)
	}
	writer := r.Services.WithGuard(guard)

	if r.phase == api.ReleaseRollingBack || st.Inherited {
		// The spec that is replaced comes from a release that did not succeed. Do not keep it as the service's previous
		// spec, or a rollback of the service would run it again.
		writer = writer.WithoutPreviousSpec()
	}
	writer = writer.WithNameClaims(r.plan.NameClaims)
	if markBegun {
		// Allow the service to take over routes from the services that the plan takes them from.
		writer = writer.WithRouteHandoverFrom(r.plan.Steps.RouteDonors())
	}
	if r.plan.UpgradesDatabase {
		return writer.WithBaseline(nil) // the hosts would give up too early, so only verifyRoutes judges
	}
	return writer.WithBaseline(r.plan.Baseline)
}

// phaseGuard is a control.Guard that lets a write succeed only while the stack is in this runner's rollout and phase.
// It stops the runner of a superseded rollout, and a former leader that has fallen behind.
func (r *rolloutRunner) phaseGuard(ctx context.Context, fresh bool) (store.Txn, error) {
	h, err := r.loadRecordInPhase(ctx, fresh)
	if err != nil {
		return store.Txn{}, err
	}
	return store.Txn{If: []store.Cond{h.IfUnchanged()}}, nil
}

// beginStepGuard returns a guard like phaseGuard that also marks the named service's step as begun.
func (r *rolloutRunner) beginStepGuard(service string) control.Guard {
	return func(ctx context.Context, fresh bool) (store.Txn, error) {
		h, err := r.loadRecordInPhase(ctx, fresh)
		if err != nil {
			return store.Txn{}, err
		}

		progress := planning.FindProgress(phaseProgress(h.Rollout), service)
		if progress == nil || progress.Begun {
			// This pass has read an outdated record. A step must not be applied twice.
			return store.Txn{}, errStackChanged
		}
		progress.Begun = true
		progress.Status = ""
		if given := r.plan.Steps.Step(service).GivenAttributes; given != nil {
			h.SetGivenAttributes(service, given)
		}

		// A client must not see a step begin before those that it has waited for are done.
		entries := phaseProgress(h.Rollout)
		for i, entry := range entries {
			if other := r.rollout.ProgressOf(entry.Service); other != nil && other.IsOperationStep() && other.Done {
				entries[i].Done = true
			}
		}
		return h.SaveTxn()
	}
}

// loadRecordInPhase reads the stack's record. It returns errStackChanged if the stack has left this runner's rollout or
// its phase (deploying or rolling back).
func (r *rolloutRunner) loadRecordInPhase(ctx context.Context, fresh bool) (*records.History, error) {
	h, err := r.loadOwnRecord(ctx, fresh)
	if err != nil {
		return nil, err
	}
	if !r.isActiveIn(h) || h.Rollout.State != r.phase {
		return nil, errStackChanged
	}
	return h, nil
}
