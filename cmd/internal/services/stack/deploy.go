package stack

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/labelcheck"
	"github.com/minictl/minictl/cmd/internal/services/control"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/verdict"
	"github.com/minictl/minictl/runtime/image"
)

// A release is one numbered version of a stack's services, and a rollout is the work of the cluster's leader to apply a
// release. A stack's history lists its releases. The history is settled if no release is half applied.

// StackDeploy serves both deploys and rollbacks. It computes the plan that takes a stack to the requested release (a
// version of the stack's services). Unless the request is a dry run, it stores the release and the plan. It does not
// wait for the rollout, in which the cluster's leader executes the stored plan.
func (s *Stacks) StackDeploy(ctx context.Context, name string, req api.StackDeploy) (api.StackPlan, error) {
	if err := validateDeployRequest(name, req); err != nil {
		return api.StackPlan{}, err
	}

	if req.DryRun {
		// If the plan has no changes, the client sends nothing else.
		if err := s.CatchUp(ctx, "deploy "+name); err != nil {
			return api.StackPlan{}, err
		}
		response, _, err := s.prepareDeploy(ctx, name, req, nil)
		return response, err
	}

	if err := s.awaitTurn(ctx, name, turn.hasOperation); err != nil {
		return api.StackPlan{}, err
	}
	baseline := s.takeBaseline(ctx, name, req)

	var response api.StackPlan
	err := s.updateStore(ctx, "deploy "+name, func(ctx context.Context) (store.Txn, error) {
		// The client must hold the stack's claim, the lease that keeps other deploys out, until the transaction commits.
		claim, claimUnchanged, err := s.loadClaim(ctx, name)
		if err != nil {
			return store.Txn{}, err
		}
		if req.Token == "" || claim.Token != req.Token {
			return store.Txn{}, refusal{errClaimLost}
		}

		t, err := s.loadTurn(ctx, name, store.ReadLocal)
		if err != nil {
			return store.Txn{}, err
		}
		if t.hasOperation() {
			return store.Txn{}, refusal{t.errTaken()}
		}

		var toSave *history
		response, toSave, err = s.prepareDeploy(ctx, name, req, baseline)
		if err != nil {
			return store.Txn{}, refusal{err}
		}

		txn, err := s.releaseTxn(ctx, toSave)
		if err == nil {
			txn, err = s.withRenewal(ctx, txn, name, response.Lifetime, req.Spec)
		}
		if err == nil {
			txn, err = withHostnames(txn, req.Hostnames)
		}
		if len(txn.Then) > 0 {
			txn.If = append(txn.If, claimUnchanged, store.Cond{Key: keyTurn + name})
		}
		return txn, err
	})
	return response, err
}

// releaseTxn returns the transaction that stores a history with a new rollout. It is empty if h is nil.
func (s *Stacks) releaseTxn(ctx context.Context, h *history) (store.Txn, error) {
	if h == nil {
		return store.Txn{}, nil
	}
	txn, err := h.saveTxn()
	if err != nil {
		return txn, err
	}
	// The journal gets the earlier releases now, long before the history drops them.
	return s.withJournal(ctx, txn, h.Name, h.endedReleases()...)
}

var validStackName = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9_.-]*$`)

func validateStackName(name string) error {
	if len(name) > api.MaxStackName || !validStackName.MatchString(name) {
		return apierror.Invalid("invalid stack name %.80q: want at most %d letters, digits, _, . and -", name, api.MaxStackName)
	}
	return nil
}

func validateDeployRequest(name string, req api.StackDeploy) error {
	if isRollbackRequest(req) {
		return validateStackName(name)
	}

	seen := map[string]bool{}
	for _, service := range req.Spec.Services {
		if isMalformed(service) || service.Spec.Labels[api.LabelStack] != name || seen[service.Spec.Name] {
			return apierror.Invalid("invalid service %.80q in the release: it needs a name of its own, a container and the label %s=%s",
				service.Spec.Name, api.LabelStack, name)
		}
		if err := labelcheck.InService(service.Spec).Err(); err != nil {
			return fmt.Errorf("service %.80s: %w", service.Spec.Name, err)
		}
		seen[service.Spec.Name] = true
	}

	for _, sched := range req.Spec.Schedules {
		if sched.Every == 0 || sched.Stack != name {
			return apierror.Invalid("invalid schedule of volume %.80q in the release: it needs an interval and the stack %s", sched.Volume, name)
		}
		if err := object.ValidateSchedule(sched); err != nil {
			return err
		}
	}

	for _, img := range req.Spec.Images {
		if image.TagOf(img.Ref) == "" || image.DigestOf(img.Ref) == "" {
			return apierror.Invalid("invalid image %.200q in the release: want NAME:TAG@DIGEST", img.Ref)
		}
	}
	return validateStackName(name)
}

// deployment is a request to deploy or roll back a stack, with everything that was read and planned for the request.
type deployment struct {
	req     api.StackDeploy
	history *history
	state   *clusterState
	target  deployTarget
	steps   plan // from state to target
	// superseded is how the active rollout would be undone, or nil.
	superseded *rollbackPlan
	// tagTime is the time from which image tags point to the release's new images. It is zero in a dry run.
	tagTime time.Time
	// baseline holds the routes that answer before the deployment.
	baseline verdict.Baseline

	scheduleChanges []api.ScheduleChange
	copyFirst       copyPlan
	lifetime        time.Duration // of a preview
}

// prepareDeploy computes the response to a request, and writes nothing. toSave is the stack's history with the new
// rollout added, or nil if there is nothing to store.
func (s *Stacks) prepareDeploy(
	ctx context.Context, name string, req api.StackDeploy, baseline verdict.Baseline,
) (_ api.StackPlan, toSave *history, _ error) {
	d, err := s.planDeployment(ctx, name, req)
	if err != nil {
		return api.StackPlan{}, nil, err
	}
	if req.Limits.NoStart {
		// The copies stay as planned, because a later start takes none. Stopped services answer on no route.
		d.steps.leaveStopped(d.state)
		baseline = nil
	}
	d.baseline = baseline
	d.explainRisksToData()

	response, err := s.checkDeployment(ctx, d)
	if err != nil {
		return response, nil, err
	}
	response.Refusals = withOtherProject(ctx, d, response.Refusals)
	if len(response.Refusals) > 0 && !req.DryRun {
		return response, nil, apierror.Conflict("%s", api.Refused(name, response.Refusals))
	}
	if err := s.checkHazards(ctx, d, &response); err != nil {
		return response, nil, err
	}

	h := d.history
	if d.canJoinActiveRollout() {
		s.openLogs(h.Rollout)
		response.Rollout = h.Rollout
		response.Notes = append(response.Notes, fmt.Sprintf("release %d is being rolled out already", h.Rollout.Release))
		return response, nil, nil
	}

	// The new rollout will supersede an active one. That is not worth mentioning if the history is settled, because the
	// active rollout then only repeats a release that has already succeeded.
	if h.hasActiveRollout() && !h.isSettled() {
		if h.Rollout.Ready {
			// All replicas are ready and are only being verified. The client can wait for the result.
			response.Behind = h.Rollout
		} else {
			response.Notes = append(response.Notes, fmt.Sprintf("release %d has not ended, and is given up", h.Rollout.Release))
		}
	}

	// A dry run goes further only if the plan changes nothing, to find out whether the stack is entirely up to date.
	if req.DryRun && d.steps.hasChanges() {
		return response, nil, nil
	}

	needsRollout, err := s.startRollout(d)
	switch {
	case err != nil:
		return response, nil, err
	case !needsRollout:
		// The stack is up to date. The response shows a rollout that has already succeeded, and that is never stored.
		response.Rollout = h.Rollout
		return response, nil, nil
	case req.DryRun:
		return response, nil, nil
	default:
		response.Rollout = h.Rollout
		return response, h, nil
	}
}

// planDeployment reads the stack's history and the cluster's state, and computes the steps for a request.
func (s *Stacks) planDeployment(ctx context.Context, name string, req api.StackDeploy) (*deployment, error) {
	h, err := s.loadHistory(ctx, name)
	if err != nil {
		return nil, err
	}
	state, err := s.loadState(ctx, name)
	if err != nil {
		return nil, err
	}
	h.updateUnverified(state)
	if req.Limits.NoRecreate && !isRollbackRequest(req) {
		req.Spec = withExistingSpecs(state, *req.Spec, h.lastDeployedSpec())
	}
	if isRollbackRequest(req) {
		if state.bindState, err = s.Services.Bindings().BindState(ctx, store.ReadLocal); err != nil {
			return nil, err
		}
	} else {
		fillInLabels(state, req.Spec)
		fillInOrders(state, req.Spec, req.Remove)
		labelInheritingRoutes(state, req.Spec, req.Remove)
	}
	target, err := resolveTarget(state, h, req)
	if err != nil {
		return nil, err
	}
	if err := s.checkImagesExist(ctx, state, target); err != nil {
		return nil, err
	}
	d := &deployment{req: req, history: h, state: state, target: target}
	if err := s.planPreview(ctx, d); err != nil {
		return nil, err
	}
	if err := s.freeNameWithoutVolumes(ctx, d); err != nil {
		return nil, err
	}

	if !req.DryRun {
		d.tagTime = s.chooseTagTime(ctx, target.release, h.lastDeployedSpec())
		if !isRollbackRequest(req) {
			setTagTimes(state, target.release, d.tagTime)
		}
	}

	if err := s.loadSecretsAndConfigs(ctx, state); err != nil {
		return nil, err
	}
	d.steps = newPlan(state, target.toApply, target.toRemove, req.Recreate...)
	if !h.isSettled() {
		// An earlier release was applied in part. This rollout has to verify or undo those changes too.
		d.steps = d.steps.withInheritedServices(state, h.lastDeployedSpec())
		d.superseded = s.loadRollbackPlan(ctx, name)
	}
	return d, s.planCopies(ctx, d)
}

// checkDeployment returns the plan as the client shows it, with notes and with all reasons to refuse the plan.
func (s *Stacks) checkDeployment(ctx context.Context, d *deployment) (api.StackPlan, error) {
	refusals, err := s.variablesRefusals(ctx, d.state.name, d.req)
	if err != nil {
		return api.StackPlan{}, err
	}
	refusals = append(refusals, conflicts(d.state, d.target.toApply, d.target.toRemove)...)
	refusals = append(refusals, checkHostnames(d.req)...)
	for _, service := range d.target.toApply.Services {
		if err := s.Services.RouteClaims().CheckRouteOptions(ctx, service.Spec); err != nil {
			refusals = append(refusals, err.Error())
		}
	}

	// A client that deploys creates the networks, secrets and configs only after its dry run.
	objectsMustExist := !d.req.DryRun || isRollbackRequest(d.req)
	if objectsMustExist {
		refusals = append(refusals, danglingReferences(d.state, d.target.toApply)...)
	}

	data, err := s.checkPlatformsAndData(ctx, d)
	if err != nil {
		return api.StackPlan{}, err
	}
	return api.StackPlan{
		Lifetime:      d.lifetime,
		RollbackTo:    d.target.rollbackTo,
		Steps:         d.steps.toAPI(),
		Ports:         d.steps.openPorts(d.state, sync.OnceValue(interfaceAddresses)),
		EditedVolumes: d.steps.editedVolumes(d.state),
		Empty:         data.emptyVolumes,
		CopyFirst:     d.copyFirst.volumes(),
		Schedules:     d.scheduleChanges,
		Notes:         slices.Concat(d.target.notes, data.notes),
		Refusals:      append(sortedUnique(refusals), data.refusals...),
	}, nil
}

// checkPlatformsAndData checks that some host has each service's architecture and devices, and that no service loses its data.
func (s *Stacks) checkPlatformsAndData(ctx context.Context, d *deployment) (dataCheckResult, error) {
	inventory, err := s.loadDataInventory(ctx, d.state, d.history)
	if err != nil {
		return dataCheckResult{}, err
	}

	// The platforms come first: they limit the hosts on which a service can run, and so the data that it can reach.
	var notes, refusals []string
	steps := slices.Clone(d.steps)
	for i, st := range steps {
		if st.Action == remove {
			continue
		}

		// PredictPlatforms writes the image's platforms into the spec.
		was := serviceNamed(inventory.services, st.Spec.Name)
		platforms := s.Services.Pinner().PredictPlatforms(ctx, &steps[i].Spec, was, d.state.nodes)
		devices := control.PredictDevices(&steps[i].Spec, was, d.state.nodes)
		for _, reach := range []control.Reach{platforms, devices} {
			if reach.Refusal != "" {
				refusals = append(refusals, reach.Refusal)
			} else if reach.Note != "" {
				notes = append(notes, reach.Note)
			}
		}
	}
	if len(refusals) > 0 {
		return dataCheckResult{refusals: refusals}, nil
	}

	inventory.movedVolumes = s.findMovedVolumes(ctx, inventory, steps, d.req)
	result := checkData(d.state.name, inventory, d.target.release.StackSite, steps, d.req.StackData)
	result.notes = append(notes, result.notes...)
	return result, nil
}

// canJoinActiveRollout reports whether the rollout in progress already does all that the request asks for, as when a
// user repeats an interrupted deploy.
func (d *deployment) canJoinActiveRollout() bool {
	h := d.history
	if !h.hasActiveRollout() || h.Rollout.State != api.ReleaseDeploying {
		return false
	}
	if d.req.Timeout != 0 || d.req.Limits.NoStart {
		// The active rollout would not observe this request's timeout, and would start the services.
		return false
	}
	if d.req.SkipCopy && len(h.Rollout.Copying) > 0 {
		return false
	}
	return d.steps.isCoveredBy(h.Rollout) && sameRelease(d.target.release, h.specs[h.Rollout.Release])
}
