package execution

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/leadership"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
	"github.com/minictl/minictl/cmd/internal/services/verdict"
	"github.com/minictl/minictl/runtime/wait"
)

const (
	// minReconcileInterval is the shortest pause between two passes over a rollout, however fast its tasks change.
	minReconcileInterval = 20 * time.Millisecond
	// retryTimeout is how long a step is retried after transient errors before the rollout fails.
	retryTimeout = 30 * time.Second
)

// errStackChanged aborts a pass over a rollout, because somebody else has changed the stack since the pass read it.
var errStackChanged = errors.New("the stack has changed meanwhile")

// errPlanUnreadable ends a rollout, because no retry can bring its plan back.
var errPlanUnreadable = errors.New("the rollout's plan in the cluster's store is missing or damaged")

// rolloutRunner executes one rollout on the cluster's leader. It applies the steps of the stored plan to the stack's
// services, and writes their progress to the stack's record.
//
// A rollout has up to two phases, each with its own plan: deploying and, if that fails, rolling back.
//
// A new leader continues from the store alone. Losing the runner's memory only delays the rollout's result.
type rolloutRunner struct {
	*Executor
	stackName string
	rolloutID string
	// isOperation is set if the rollout is of no release.
	isOperation bool

	// The remaining fields belong to the current phase. loadPhase resets them.
	phase        api.ReleaseState // ReleaseDeploying or ReleaseRollingBack
	plan         *planning.RolloutPlan
	rollout      *planning.Rollout // tracks each step, and decides which steps may begin
	startedAt    time.Time         // when this runner took up the phase
	failingSince time.Time         // when the current series of failed writes began; zero if there is none
	fatalErr     error             // the error of a step that will not be retried
	warnings     []string          // for the client

	delayedFailure error // see delaysRollback
	delayedSince   time.Time

	routeTracker verdict.RouteTracker
	failingUsers []failingUser
}

// runRollout executes a rollout until ctx ends. The caller cancels ctx once the rollout is no longer active.
func (e *Executor) runRollout(ctx context.Context, h *records.History) {
	own := *e
	own.Services.Control = e.Services.ForRollout()
	own.Cluster.Services = own.Services
	runner := &rolloutRunner{Executor: &own, stackName: h.Name, rolloutID: h.Rollout.ID, isOperation: h.IsOperation()}
	advance := func() time.Duration {
		if err := runner.reconcile(ctx); err != nil && ctx.Err() == nil {
			e.Log.Debug("cannot advance a rollout; will retry", "stack", h.Name, "err", err)
		}
		wait.Sleep(ctx, minReconcileInterval)
		return pollInterval
	}

	for {
		err := leadership.Follow(ctx, e.store(), []string{h.Key(), object.KeyService, object.KeyTask, object.KeyStatus}, advance)
		if !wait.Sleep(ctx, pollInterval) {
			return
		}
		e.Log.Warn("a rollout is held up", "stack", h.Name, "err", err)
	}
}

// reconcile makes one pass over the rollout. It reads the cluster's state, and then either applies the next steps or
// stores the progress, which may end the phase.
func (r *rolloutRunner) reconcile(ctx context.Context) error {
	h, err := r.loadOwnRecord(ctx, store.ReadLocal)
	if err != nil {
		return err
	}
	if !r.isActiveIn(h) {
		return nil
	}
	if r.phase != h.Rollout.State {
		err := r.loadPhase(ctx, h)
		if errors.Is(err, errPlanUnreadable) {
			return r.failWithoutPlan(ctx, h, err)
		}
		if err != nil {
			return err
		}
	}

	// Read the services after the record, so that they include the result of every step that the record marks as begun.
	state, err := r.Cluster.Load(ctx, r.stackName)
	if err != nil {
		return err
	}
	r.rollout.Restore(phaseProgress(h.Rollout))
	if planChanged, err := r.keepMoreServices(ctx, state, h); planChanged {
		return err
	}
	if err := r.restartReplicas(ctx, state); err != nil {
		return err
	}
	r.rollout.Observe(state, time.Now())

	failure := cmp.Or(r.delayedFailure, r.phaseFailure(), r.checkReplacement(ctx))
	if failure == nil && len(h.Rollout.Copying) > 0 {
		err := r.takeCopies(ctx, state)
		r.recordStepError(err)
		return err
	}
	if failure == nil {
		// The routes are checked before the last removals, and in the next pass after them. The plan's timeout also limits that wait.
		failure = r.verifyRoutes(ctx, state)
	}
	if failure == nil {
		failure = cmp.Or(r.verifyUsers(ctx, state), r.phaseFailure())
	}
	if failure == nil {
		if steps, markBegun := r.nextSteps(state); len(steps) > 0 {
			// These writes outdate h and state, so the next pass stores the progress.
			err := r.applySteps(ctx, state, steps, markBegun)
			r.recordStepError(err)
			return err
		}
	}
	return r.saveProgress(ctx, state, h, failure)
}

// loadOwnRecord reads the record that has the runner's rollout.
func (r *rolloutRunner) loadOwnRecord(ctx context.Context, fresh bool) (*records.History, error) {
	if r.isOperation {
		return r.records().LoadOperation(ctx, r.rolloutID, fresh)
	}
	return r.records().LoadRecord(ctx, r.stackName, fresh)
}

// save stores h. It fails if somebody else has written the record, such as a new leader.
func (r *rolloutRunner) save(ctx context.Context, h *records.History) error {
	txn, err := h.SaveTxn()
	if err != nil {
		return err
	}
	rev, err := r.store().Txn(ctx, txn)
	if err == nil {
		h.Rev = rev
	}
	return err
}

// isActiveIn reports whether the runner's rollout is still in progress according to a stack's record.
func (r *rolloutRunner) isActiveIn(h *records.History) bool {
	return h.HasActiveRollout() && h.Rollout.ID == r.rolloutID
}

// loadPhase reads the plan for the phase that the record h is in, and resets the runner for that phase.
func (r *rolloutRunner) loadPhase(ctx context.Context, h *records.History) error {
	key := h.PlanKey()
	pair, _, err := store.Get(ctx, r.store(), key, store.ReadLocal)
	if err != nil {
		return err
	}

	latest, err := r.loadOwnRecord(ctx, store.ReadLocal)
	if err != nil {
		return err
	}
	if latest.Rev != h.Rev {
		// The plan that was just read may belong to a later rollout.
		return errStackChanged
	}

	storedPlan, err := object.Unpack[planning.RolloutPlan](pair.Value)
	if err != nil {
		return fmt.Errorf("%w: read %s: %w", errPlanUnreadable, key, err)
	}

	*r = rolloutRunner{
		Executor:    r.Executor,
		stackName:   r.stackName,
		rolloutID:   r.rolloutID,
		isOperation: r.isOperation,
		phase:       h.Rollout.State,
		plan:        storedPlan,
		rollout:     planning.NewRollout(storedPlan.Steps, storedPlan.EarlierExits),
		startedAt:   time.Now(),
	}
	r.rollout.IsUndo = r.phase == api.ReleaseRollingBack
	if rollback := storedPlan.Rollback; rollback != nil {
		r.rollout.EarlierSpecs = slices.Concat(rollback.Restore, rollback.OneShots)
	}
	return nil
}

// failWithoutPlan ends the rollout as failed. The services stay as they are, because the rollback was part of the lost plan.
func (r *rolloutRunner) failWithoutPlan(ctx context.Context, h *records.History, cause error) error {
	if h.Rollout.State == api.ReleaseRollingBack {
		h.Rollout.UndoError = errPlanUnreadable.Error()
	} else {
		h.Rollout.Error = errPlanUnreadable.Error()
	}
	h.Rollout.Ready, h.Rollout.Switched = false, false
	_ = r.records().LoadSpecs(ctx, h) // The specs are needed only for pruning. A damaged release must not keep the rollout active.
	h.SetRolloutState(api.ReleaseFailed)

	if err := r.save(ctx, h); err != nil {
		return err
	}
	r.Log.Warn("a rollout has failed", "stack", r.stackName, "release", h.Rollout.Release, "err", cause)
	return nil
}

// phaseFailure returns the error that fails the current phase, or nil: a failed service, a timeout or a refused step.
func (r *rolloutRunner) phaseFailure() error {
	if err := r.rollout.FatalError(); err != nil {
		return err
	}

	timedOut := r.plan.Timeout > 0 && time.Since(r.startedAt) > r.plan.Timeout
	if pending := r.rollout.Pending(); timedOut && len(pending) > 0 {
		return fmt.Errorf("%s is not ready after %s: %s", pending[0].Spec.Name, r.plan.Timeout, r.rollout.Status(pending[0]))
	}
	return r.fatalErr
}

// recordStepError fails the phase if err is permanent, or if transient errors have lasted for retryTimeout.
func (r *rolloutRunner) recordStepError(err error) {
	if err == nil || errors.Is(err, errStackChanged) || errors.Is(err, context.Canceled) {
		// The step has succeeded or was interrupted. Neither is a failure of the step.
		r.failingSince = time.Time{}
		return
	}

	if r.failingSince.IsZero() {
		r.failingSince = time.Now()
	}
	if isTransient(err) && time.Since(r.failingSince) <= retryTimeout {
		// A leader election makes the store unavailable for a moment. That must not roll a release back.
		return
	}
	r.fatalErr = err
}

// isTransient reports whether a write has failed because the cluster was unavailable, or because of a concurrent update.
func isTransient(err error) bool {
	return errdefs.IsUnavailable(err) || apierror.DetailOf(err).Code == api.CodeOutOfSequence
}

// saveProgress stores the services' progress in the stack's record. It ends the phase if failure is set, or if no
// service is pending any more.
func (r *rolloutRunner) saveProgress(ctx context.Context, state *planning.State, h *records.History, failure error) error {
	stored := *h.Rollout
	r.updateProgress(ctx, state, h.Rollout)

	hasEnded := failure != nil || len(r.rollout.Pending()) == 0
	if hasEnded && !r.delaysRollback(state, failure, time.Now()) {
		if err := r.finishPhase(ctx, state, h, failure); err != nil {
			return err
		}
	} else if reflect.DeepEqual(stored, *h.Rollout) {
		// The record is up to date.
		return nil
	}
	return r.save(ctx, h)
}

// finishPhase records the end of the current phase in h. A failed deploy goes on to its rollback, if it has one. In any
// other case the rollout ends. failure is the result of phaseFailure.
func (r *rolloutRunner) finishPhase(ctx context.Context, state *planning.State, h *records.History, failure error) error {
	if r.isOperation {
		return r.finishOperation(ctx, state, h, failure)
	}
	if err := r.records().LoadSpecs(ctx, h); err != nil {
		return err
	}

	var message string
	if failure != nil {
		message = apierror.Sentence(failure)
	} else if err := r.rollout.Failures(); err != nil {
		// Services that the plan has not touched have failed. That does not fail a deploy, but the user is told.
		message = apierror.Sentence(err)
	}

	if message != "" && r.excusesFailure(state, failure) {
		h.Rollout.DataWarnings = append(h.Rollout.DataWarnings, "after the rollback, "+message)
		h.Rollout.Warnings = xslices.AppendUnique(h.Rollout.Warnings, h.Rollout.DataWarnings)
		message = ""
	}
	if r.phase == api.ReleaseRollingBack || (failure != nil && r.plan.Rollback == nil) {
		r.reportKeptServices(state, h)
	}

	switch {
	case r.phase == api.ReleaseRollingBack && message != "":
		h.Rollout.UndoError = message
		h.SetRolloutState(api.ReleaseFailed)
	case r.phase == api.ReleaseRollingBack:
		h.SetRolloutState(api.ReleaseRolledBack)
	case failure == nil:
		h.Rollout.Error = message
		h.SetRolloutState(api.ReleaseDeployed)
		planning.UpdateUnverified(h, state)
	case r.plan.Rollback == nil:
		// The stack has no successful release to return to.
		planning.WarnOfDataWithoutRollback(h)
		h.Rollout.Error = message
		h.SetRolloutState(api.ReleaseFailed)
	default:
		h.Rollout.Error = message
		return r.undoRelease(state, h)
	}

	if err := r.applySchedules(ctx, state, h); err != nil {
		return err
	}
	r.Log.Info("a rollout has ended", "stack", r.stackName, "release", h.Rollout.Release, "state", h.Rollout.State)
	return r.collectGarbage(ctx, state, h)
}

// undoRelease starts the rollback of a deploy that has failed.
func (r *rolloutRunner) undoRelease(state *planning.State, h *records.History) error {
	guard := planning.NewDataGuard(state, h, r.rollout)
	noneHasBegun := func(string) bool { return false }
	steps := guard.Apply(state, r.plan.Rollback.Steps(state, r.rollout), noneHasBegun)
	r.warnOfData(state, h, steps, guard.Kept)

	if site := r.plan.Rollback.Site; site.Home != "" {
		// The failed release may have moved the project's files to another host or folder.
		steps.SetSite(h, site)
	}
	return r.startRollback(state, h, steps, guard)
}

// startRollback switches h to the phase of rolling back, and replaces the failed plan with the steps that undo it. guard may be nil.
func (r *rolloutRunner) startRollback(state *planning.State, h *records.History, steps planning.Plan, guard *planning.DataGuard) error {
	h.Rollout.Ready, h.Rollout.Switched = false, false
	h.Rollout.Undone = planning.NewRollout(steps, nil).ToAPI(nil)
	h.SetRolloutState(api.ReleaseRollingBack)

	return planning.SetRolloutPlan(h, &planning.RolloutPlan{
		Steps:        steps,
		DataGuard:    guard,
		EarlierExits: state.CountExits(),
		NameClaims:   r.plan.NameClaims,
		ClaimToken:   r.plan.ClaimToken,
		Auth:         r.plan.AuthForRollback(steps),
		Timeout:      r.plan.Timeout,
	})
}

// collectGarbage removes the stack's unused secrets, configs and networks at the end of a rollout.
func (r *rolloutRunner) collectGarbage(ctx context.Context, state *planning.State, h *records.History) error {
	if err := r.Cluster.LoadSecretsAndConfigs(ctx, state); err != nil {
		return err
	}
	unused := planning.FindGarbage(state, h)

	// Remove nothing once another client has claimed (locked) the stack for the next deploy. The objects which that
	// client creates are in no release yet, so they look like garbage.
	requireNoOtherDeploy := func(ctx context.Context, _ bool) (store.Txn, error) {
		claim, claimUnchanged, err := r.records().LoadClaim(ctx, r.stackName)
		if err == nil && claim.Token != "" && claim.Token != r.plan.ClaimToken {
			err = errStackChanged
		}
		return store.Txn{If: []store.Cond{claimUnchanged, h.IfUnchanged()}}, err
	}

	// Errors are ignored. The daemon refuses to remove an object that a replica still uses, and the next rollout tries again.
	guarded := r.Services.WithGuard(requireNoOtherDeploy).Contents()
	for _, id := range unused.Secrets {
		_ = guarded.SecretRemove(ctx, id)
	}
	for _, id := range unused.Configs {
		_ = guarded.ConfigRemove(ctx, id)
	}

	if r.plan.PruneNetworks && h.Rollout.State == api.ReleaseDeployed {
		for _, id := range unused.Networks {
			// NetworkRemove takes no conditions, so check the claim just before each call.
			if _, err := requireNoOtherDeploy(ctx, store.ReadFromLeader); err == nil {
				_ = r.Networks.NetworkRemove(ctx, id)
			}
		}
	}
	if len(unused.Secrets)+len(unused.Configs) == 0 {
		return nil
	}
	return r.Services.Cluster.Synced(ctx)
}
