package stack

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"sync"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/labelcheck"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/control"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/checks"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
	"github.com/minictl/minictl/cmd/internal/services/stack/storage"
	"github.com/minictl/minictl/cmd/internal/services/verdict"
	"github.com/minictl/minictl/runtime/image"
)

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

	if err := s.records().AwaitTurn(ctx, name, records.Turn.HasOperation); err != nil {
		return api.StackPlan{}, err
	}
	baseline := s.takeBaseline(ctx, name, req)

	var response api.StackPlan
	err := s.records().Update(ctx, "deploy "+name, func(ctx context.Context) (store.Txn, error) {
		if _, err := requireClaim(ctx, s.records(), name, req.Token); err != nil {
			return store.Txn{}, err
		}

		t, err := s.records().LoadTurn(ctx, name, store.ReadLocal)
		if err != nil {
			return store.Txn{}, err
		}
		if t.HasOperation() {
			return store.Txn{}, records.Refusal{Err: t.ErrTaken()}
		}

		var toSave *records.History
		response, toSave, err = s.prepareDeploy(ctx, name, req, baseline)
		if err != nil {
			return store.Txn{}, records.Refusal{Err: err}
		}

		txn, err := s.releaseTxn(ctx, toSave)
		if err == nil {
			txn, err = s.withRenewal(ctx, txn, name, response.Lifetime, req.Spec)
		}
		if err == nil {
			txn, err = withHostnames(txn, req.Hostnames)
		}
		if err != nil || len(txn.Then) == 0 {
			return txn, err
		}

		// The client must hold the claim until the transaction commits. Each renewal changes the claim's revision, so a condition from
		// before the planning would fail whenever that takes longer than the client's interval.
		claimUnchanged, err := requireClaim(ctx, s.records(), name, req.Token)
		txn.If = append(txn.If, claimUnchanged, t.NoNewOperation)
		return txn, err
	})
	if err == nil && !req.DryRun {
		response.Warnings = append(response.Warnings, s.owners().takeOverNetworks(ctx, name, req.DeclaredNetworks)...)
	}
	return response, err
}

// releaseTxn returns the transaction that stores a history with a new rollout. It is empty if h is nil.
func (s *Stacks) releaseTxn(ctx context.Context, h *records.History) (store.Txn, error) {
	if h == nil {
		return store.Txn{}, nil
	}
	txn, err := saveTxnWithinLimit(h)
	if err != nil || h.SavesOnlySpecs {
		return txn, err
	}
	// The journal gets the earlier releases now, long before the history drops them.
	return s.records().WithJournal(ctx, txn, h.Name, h.EndedReleases()...)
}

var validStackName = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9_.-]*$`)

func validateStackName(name string) error {
	if len(name) > api.MaxStackName || !validStackName.MatchString(name) {
		return apierror.Invalid("invalid stack name %.80q: want at most %d letters, digits, _, . and -", name, api.MaxStackName)
	}
	return nil
}

func validateDeployRequest(name string, req api.StackDeploy) error {
	if planning.IsRollbackRequest(req) {
		return validateStackName(name)
	}

	seen := map[string]bool{}
	for _, service := range req.Spec.Services {
		if planning.IsMalformed(service) || service.Spec.Labels[api.LabelStack] != name || seen[service.Spec.Name] {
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

// prepareDeploy computes the response to a request, and writes nothing. toSave is the stack's history with the new
// rollout added, or nil if there is nothing to store.
func (s *Stacks) prepareDeploy(
	ctx context.Context, name string, req api.StackDeploy, baseline verdict.Baseline,
) (_ api.StackPlan, toSave *records.History, _ error) {
	d, err := s.planDeployment(ctx, name, req)
	if err != nil {
		return api.StackPlan{}, nil, err
	}
	if req.Limits.NoStart {
		// The copies stay as planned, because a later start takes none. Stopped services answer on no route.
		d.Steps.LeaveStopped(d.State)
		baseline = nil
	}
	d.Baseline = baseline
	d.ExplainRisksToData()

	response, err := s.checkDeployment(ctx, d)
	if err != nil {
		return response, nil, err
	}
	if response.Refusals, err = s.owners().withMistakenName(ctx, d, response.Refusals); err != nil {
		return response, nil, err
	}
	if len(response.Refusals) > 0 && !req.DryRun {
		return response, nil, apierror.Conflict("%s", api.Refused(name, response.Refusals))
	}
	if err := s.checkHazards(ctx, d, &response); err != nil {
		return response, nil, err
	}

	h := d.History
	if d.CanJoinActiveRollout() {
		s.openLogs(h.Rollout)
		response.Rollout = h.Rollout
		response.Notes = append(response.Notes, fmt.Sprintf("release %d is being rolled out already", h.Rollout.Release))
		if !req.DryRun && d.UpdateFiles(h.Rollout.Release) {
			h.SavesOnlySpecs = true // the record belongs to the leader now
			return response, h, nil
		}
		return response, nil, nil
	}

	// The new rollout will supersede an active one. That is not worth mentioning if the history is settled, because the
	// active rollout then only repeats a release that has already succeeded.
	if h.HasActiveRollout() && !h.IsSettled() {
		if h.Rollout.Ready {
			// All replicas are ready and are only being verified. The client can wait for the result.
			response.Behind = new(*h.Rollout) // startRollout changes the original
		} else {
			response.Notes = append(response.Notes, fmt.Sprintf("release %d has not ended, and is given up", h.Rollout.Release))
		}
	}

	// A dry run goes on, to find out whether the stack is entirely up to date, and whether the store would take the release.
	if len(response.Refusals) > 0 && d.Steps.HasChanges() {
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
		_, err := saveTxnWithinLimit(h)
		return response, nil, err
	default:
		response.Rollout = h.Rollout
		return response, h, nil
	}
}

// planDeployment reads the stack's history and the cluster's state, and computes the steps for a request.
func (s *Stacks) planDeployment(ctx context.Context, name string, req api.StackDeploy) (*planning.Deployment, error) {
	h, err := s.records().LoadHistory(ctx, name)
	if err != nil {
		return nil, err
	}
	state, err := s.cluster().Load(ctx, name)
	if err != nil {
		return nil, err
	}
	planning.UpdateUnverified(h, state)
	if req.Limits.NoRecreate && !planning.IsRollbackRequest(req) {
		req.Spec = planning.WithExistingSpecs(state, *req.Spec, h.LastDeployedSpec())
	}
	if planning.IsRollbackRequest(req) {
		if state.BindState, err = s.Services.Bindings().BindState(ctx, store.ReadLocal); err != nil {
			return nil, err
		}
	} else {
		planning.FillInLabels(state, req.Spec)
		planning.FillInOrders(state, req.Spec, req.Remove)
		planning.LabelInheritingRoutes(state, req.Spec, req.Remove)
	}
	target, err := planning.ResolveTarget(state, h, req)
	if err != nil {
		return nil, err
	}
	if !planning.IsRollbackRequest(req) {
		if err := checkReleaseSize(name, target.Release); err != nil {
			return nil, err
		}
		if target.Release.Files, target.HasLooserFiles, err = sealSource(s.Services.Sealer, req, h); err != nil {
			return nil, err
		}
	}
	if err := s.checkImagesExist(ctx, state, target); err != nil {
		return nil, err
	}
	d := &planning.Deployment{Req: req, History: h, State: state, Target: target}
	if err := s.planPreview(ctx, d); err != nil {
		return nil, err
	}
	if err := s.freeNameWithoutVolumes(ctx, d); err != nil {
		return nil, err
	}

	if !req.DryRun {
		d.TagTime = s.chooseTagTime(ctx, target.Release, h.LastDeployedSpec())
		if !planning.IsRollbackRequest(req) {
			planning.SetTagTimes(state, target.Release, d.TagTime)
		}
	}

	if err := s.cluster().LoadSecretsAndConfigs(ctx, state); err != nil {
		return nil, err
	}
	d.Steps = planning.NewPlan(state, target.ToApply, target.ToRemove, req.Recreate...)
	if !h.IsSettled() {
		// An earlier release was applied in part. This rollout has to verify or undo those changes too.
		d.Steps = d.Steps.WithInheritedServices(state, h.LastDeployedSpec())
		d.Superseded = s.loadRollbackPlan(ctx, name)
	}
	return d, s.planCopies(ctx, d)
}

// checkDeployment returns the plan as the client shows it, with notes and with all reasons to refuse the plan.
func (s *Stacks) checkDeployment(ctx context.Context, d *planning.Deployment) (api.StackPlan, error) {
	refusals, err := s.variablesRefusals(ctx, d.State.Name, d.Req)
	if err != nil {
		return api.StackPlan{}, err
	}
	refusals = append(refusals, planning.Conflicts(d.State, d.Target.ToApply, d.Target.ToRemove)...)
	refusals = append(refusals, checkHostnames(d.Req)...)
	subnetSizes, fullNetworks := d.PlanAddresses()
	refusals = append(refusals, fullNetworks...)
	for _, service := range d.Target.ToApply.Services {
		if err := s.Services.RouteClaims().CheckRouteOptions(ctx, service.Spec); err != nil {
			refusals = append(refusals, err.Error())
		}
	}

	escapes, err := checkEscapes(ctx, s.store(), d)
	if err != nil {
		return api.StackPlan{}, err
	}
	refusals = append(refusals, escapes...)

	// A client that deploys creates the networks, secrets and configs only after its dry run.
	objectsMustExist := !d.Req.DryRun || planning.IsRollbackRequest(d.Req)
	if objectsMustExist {
		refusals = append(refusals, planning.DanglingReferences(d.State, d.Target.ToApply)...)
	}

	steps := slices.Clone(d.Steps)
	data, err := s.checkHostsAndData(ctx, d, steps)
	if err != nil {
		return api.StackPlan{}, err
	}
	plan := api.StackPlan{
		Lifetime:      d.Lifetime,
		RollbackTo:    d.Target.RollbackTo,
		Steps:         d.Steps.ToAPI(),
		Ports:         d.Steps.OpenPorts(d.State, sync.OnceValue(planning.InterfaceAddresses)),
		SubnetSizes:   subnetSizes,
		EditedVolumes: d.Steps.EditedVolumes(d.State),
		Empty:         data.EmptyVolumes,
		CopyFirst:     d.CopyFirst.Volumes(),
		Schedules:     d.ScheduleChanges,
		Notes:         slices.Concat(d.Target.Notes, data.Notes),
		Refusals:      append(xslices.SortedUnique(refusals), data.Refusals...),
	}
	if !d.Req.DryRun || len(plan.Refusals) > 0 { // a client shows only the plan of a dry run that passes
		return plan, nil
	}

	plan.Notes = append(plan.Notes, planning.NotesOnNames(d.State, d.Target.ToApply)...)
	host, notes, err := s.forecastHosts(ctx, d, steps)
	plan.Host = host
	plan.Notes = append(plan.Notes, notes...)
	return plan, err
}

// checkHostsAndData checks that some host can run each service, and that no service loses its data. steps is a copy of the
// deployment's, and gets the images' platforms.
func (s *Stacks) checkHostsAndData(ctx context.Context, d *planning.Deployment, steps planning.Plan) (checks.DataCheckResult, error) {
	inventory, err := s.loadDataInventory(ctx, d.State, d.History)
	if err != nil {
		return checks.DataCheckResult{}, err
	}

	// The platforms come first: they limit the hosts on which a service can run, and so the data that it can reach.
	var notes, refusals []string
	nodes := xslices.Filter(d.State.Nodes, func(n swarm.Node) bool { return !slices.Contains(d.State.Witnesses, n.ID) })
	for i, st := range steps {
		if st.Action == api.ActionRemove {
			continue
		}

		// PredictPlatforms writes the image's platforms into the spec.
		was := storage.ServiceNamed(inventory.Services, st.Spec.Name)
		platforms := s.Services.Pinner().PredictPlatforms(ctx, &steps[i].Spec, was, nodes)
		devices := control.PredictDevices(&steps[i].Spec, was, nodes)
		hosts := control.PredictHosts(&steps[i].Spec, was, nodes)
		for _, reach := range []control.Reach{platforms, devices, hosts} {
			if reach.Refusal != "" {
				refusals = append(refusals, reach.Refusal)
			} else if reach.Note != "" {
				notes = append(notes, reach.Note)
			}
		}
	}
	unjoinable, err := s.checkJoins(ctx, d.State.Name, steps)
	if err != nil {
		return checks.DataCheckResult{}, err
	}
	if refusals = append(refusals, unjoinable...); len(refusals) > 0 {
		return checks.DataCheckResult{Refusals: refusals}, nil
	}

	inventory.MovedVolumes = s.findMovedVolumes(ctx, inventory, steps, d.Req)
	result := checks.CheckData(d.State.Name, inventory, d.Target.Release.StackSite, steps, d.Req.StackData)
	result.Notes = append(notes, result.Notes...)
	return result, nil
}

// startRollout adds the deployment's release, rollout and plan to d.History, in memory. The leader begins its work once
// the caller has stored that history. needsRollout is false if the stack is up to date and there is nothing to store.
func (s *Stacks) startRollout(d *planning.Deployment) (needsRollout bool, err error) {
	var auth map[string][]byte
	if !d.Req.DryRun { // sealing may create the cluster's key
		if auth, err = s.sealRegistryAuth(d.Req.Auth); err != nil {
			return false, err
		}
	}

	h := d.History
	now := time.Now().UTC()
	if len(h.Releases) == 0 && len(d.State.OwnServices()) > 0 && d.Steps.HasChanges() {
		// The stack was created by `stack deploy`, which records no releases. Record its services as the first release, so
		// that there is a release to roll back to.
		h.AddRelease(api.Release{State: api.ReleaseDeployed, Time: now}, d.State.RunningRelease())
	}

	// Plan the rollback now, while the history still describes the stack as it was before this deploy.
	storedPlan := &planning.RolloutPlan{
		Steps:         d.Steps,
		EarlierExits:  d.State.CountExits(),
		Rollback:      d.PlanRollback(),
		NameClaims:    d.State.NameClaims(),
		ClaimToken:    d.Req.Token,
		Auth:          auth,
		Timeout:       d.Req.Timeout,
		PruneNetworks: d.Req.PruneNetworks,
		CopyFirst:     d.CopyFirst,
		Schedules:     d.Target.Release.Schedules,
	}

	changesServices := slices.ContainsFunc(d.Steps, planning.Step.IsResponsible)
	if changesServices {
		storedPlan.Baseline = d.Baseline
		storedPlan.Users = d.State.WatchUsers(d.Baseline)
		storedPlan.UpgradesDatabase = upgradesDatabase(d.State, d.Steps)
	}

	supersedes := h.HasActiveRollout()
	if supersedes {
		h.SetRolloutState(api.ReleaseSuperseded)
	}
	if len(d.Req.ShownNotes) > 0 {
		h.ShownNotes = untrusted.First(d.Req.ShownNotes, api.MaxShownNotes)
	}
	siteChanged := d.RecordSite()
	number, releaseChanged := d.RecordRelease(now)

	progress := planning.NewRollout(d.Steps, storedPlan.EarlierExits)
	progress.Observe(d.State, now)
	h.Rollout = &api.StackRollout{ID: object.NewID(), Release: number, State: api.ReleaseDeploying, Services: progress.ToAPI(nil)}
	h.Rollout.CanRollBack = changesServices && storedPlan.Rollback != nil
	h.Rollout.Upgraded = d.UpgradedServices()
	planning.AwaitCopies(h.Rollout, d.CopyFirst.Volumes())

	isNewRecord := h.Rev == 0
	recordChanged := isNewRecord || supersedes || siteChanged || releaseChanged
	hasWork := d.Steps.HasChanges() || d.Req.PruneNetworks || len(d.ScheduleChanges) > 0
	allServicesReady := len(progress.Pending()) == 0 && progress.Failures() == nil
	if !recordChanged && !hasWork && allServicesReady {
		h.Rollout.State = api.ReleaseDeployed
		h.Rollout.Ready = true
		return false, nil
	}
	return true, planning.SetRolloutPlan(h, storedPlan)
}
