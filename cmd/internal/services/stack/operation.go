package stack

import (
	"context"
	"errors"
	"slices"
	"strconv"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/routing"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
)

// This file accepts and stores operations. An operation's record is a history without releases. It has a key of its own, because it
// may concern several stacks or none, and because its client must be able to read how the removal of a stack has ended.

// StackOperate stores the plan for an operation, unless another change comes first. It does not wait for the leader to execute it.
func (s *Stacks) StackOperate(ctx context.Context, req api.StackOperation) (api.OperationResponse, error) {
	if err := validateOperation(req); err != nil {
		return api.OperationResponse{}, err
	}
	what := string(req.Verb) + " " + req.Stack
	if err := s.CatchUp(ctx, what); err != nil {
		return api.OperationResponse{}, err
	}
	if req.DryRun {
		return s.dryRunOperation(ctx, req)
	}

	var response api.OperationResponse
	err := s.records().Update(ctx, what, func(ctx context.Context) (store.Txn, error) {
		// The record changes with each step of a deploy, so the plan cannot miss a service that one creates meanwhile.
		before, err := s.records().LoadRecord(ctx, req.Stack, store.ReadLocal)
		if err != nil {
			return store.Txn{}, err
		}
		op, err := s.planOperation(ctx, req)
		if err != nil {
			return store.Txn{}, records.Refusal{Err: err}
		}
		txn, waitsFor, err := s.operationTxn(ctx, op)
		if err != nil || waitsFor != "" {
			response = api.OperationResponse{WaitsFor: waitsFor}
			return store.Txn{}, err
		}

		response = api.OperationResponse{Rollout: op.record.Rollout}
		txn.If = append(txn.If, before.IfUnchanged())
		if op.plan.RemovesStack() {
			const forgetSite = false
			return s.withStackRemoval(ctx, txn, req.Stack, forgetSite)
		}
		return txn, nil
	})
	return response, err
}

func validateOperation(req api.StackOperation) error {
	verbs := []api.Verb{api.VerbStop, api.VerbDown, api.VerbResume, api.VerbStart, api.VerbRestart, api.VerbRenew, api.VerbScale, api.VerbMove}
	switch {
	case !slices.Contains(verbs, req.Verb):
		return apierror.Invalid("invalid verb %.80q: use one of %v", req.Verb, verbs)
	case (req.Verb == api.VerbDown) != (req.Removal != nil):
		return apierror.Invalid("invalid operation: the verb down needs a removal, and no other verb takes one")
	case req.Removal != nil && req.Stack == "":
		return apierror.Invalid("invalid operation: the verb down needs a stack")
	case req.Removal != nil && req.Removal.Volumes != nil && req.Removal.Volumes.Stack != req.Stack:
		return apierror.Invalid("invalid operation: it can remove only the volumes of stack %.80q", req.Stack)
	}
	return nil
}

// operation is a rollout without a release, before it is stored.
type operation struct {
	record *records.History
	plan   *planning.RolloutPlan
}

// newOperation returns the operation that executes a plan, while no other change of the given stacks is under way.
func newOperation(verb api.Verb, stacks []string, p *planning.RolloutPlan) operation {
	record := records.NewHistory("")
	if len(stacks) == 1 {
		record.Name = stacks[0]
	}
	record.Rollout = &api.StackRollout{
		ID:       object.NewID(),
		Verb:     verb,
		Stacks:   stacks,
		State:    api.ReleaseDeploying,
		Services: planning.NewRollout(p.Steps, nil).ToAPI(nil),
	}
	return operation{record: record, plan: p}
}

func (s *Stacks) planOperation(ctx context.Context, req api.StackOperation) (operation, error) {
	state, err := s.cluster().Load(ctx, req.Stack)
	if err != nil {
		return operation{}, err
	}
	steps, err := planning.NewOperationPlan(state, req)
	if err != nil {
		return operation{}, err
	}
	if req.Verb == api.VerbDown {
		if err := s.checkDown(ctx, state, steps, req); err != nil {
			return operation{}, err
		}
	}

	var stacks []string
	if req.Stack != "" {
		stacks = []string{req.Stack}
	}
	p := &planning.RolloutPlan{Steps: steps, EarlierExits: state.CountExits(), Removal: req.Removal, Requester: api.RequesterOf(ctx)}
	op := newOperation(req.Verb, stacks, p)
	op.record.Rollout.Warnings = warningsOfUsers(ctx, state, steps, req)
	return op, nil
}

// checkDown refuses a removal as a whole, before any service is gone.
func (s *Stacks) checkDown(ctx context.Context, state *planning.State, steps planning.Plan, req api.StackOperation) error {
	isRemoved := func(service swarm.Service) bool { return steps.Step(service.Spec.Name) != nil }
	if err := routing.CheckRemoval(state.Services, isRemoved); err != nil {
		return apierror.Conflict("%v", err)
	}
	if req.DryRun {
		return nil
	}
	if err := checkUsers(ctx, state, steps.ServiceNames()); err != nil {
		return err
	}
	if req.Removal.All {
		return s.checkRemoval(ctx, req.Stack, "the stack would be removed")
	}

	var removals []string
	for _, st := range steps {
		removals = append(removals, "service "+st.Spec.Name+" would be removed")
	}
	if len(removals) == 0 && req.Removal.Volumes != nil {
		removals = []string{"its volumes would be removed"}
	}
	return s.checkRemoval(ctx, req.Stack, removals...)
}

// dryRunOperation returns the progress of an operation that has succeeded, and changes nothing.
func (s *Stacks) dryRunOperation(ctx context.Context, req api.StackOperation) (api.OperationResponse, error) {
	op, err := s.planOperation(ctx, req)
	if err != nil {
		return api.OperationResponse{}, err
	}

	rollout := op.record.Rollout
	rollout.State = api.ReleaseDeployed
	for i := range rollout.Services {
		rollout.Services[i].Begun = true
		rollout.Services[i].Done = true
	}
	if req.Removal != nil {
		if err, _ := s.remover().Remove(ctx, req.Stack, op.plan, rollout, nil); err != nil {
			rollout.State = api.ReleaseFailed
			rollout.Error = err.Error()
		}
	}
	return api.OperationResponse{Rollout: rollout}, nil
}

// operationTxn returns the transaction that stores an operation, and gives it the turn on its stacks. If another change comes first,
// waitsFor names that change instead.
func (s *Stacks) operationTxn(ctx context.Context, op operation) (txn store.Txn, waitsFor string, err error) {
	for _, name := range op.record.Rollout.Stacks {
		t, err := s.records().LoadTurn(ctx, name, store.ReadFromLeader)
		if err != nil {
			return store.Txn{}, "", err
		}
		if t.Active != nil && !op.supersedes(t.Active.Rollout) {
			return store.Txn{}, t.Describe(), nil
		}

		if t.HasOperation() {
			t.Active.Rollout.Error = "a later " + string(op.record.Rollout.Verb) + " of " + name + " has ended this command"
			t.Active.SetRolloutState(api.ReleaseSuperseded)
			ending, err := t.Active.SaveTxn()
			if err != nil {
				return store.Txn{}, "", err
			}
			txn = records.JoinTxns(txn, ending)
		}
		txn.If = append(txn.If, t.NoNewDeploy, t.NoNewOperation)
	}

	if err := planning.SetRolloutPlan(op.record, op.plan); err != nil {
		return store.Txn{}, "", err
	}
	txn.Then = append(txn.Then, store.Op{Key: records.KeyLastOperation, Value: []byte(strconv.Quote(op.record.Rollout.ID))})
	save, err := op.record.SaveTxn()
	return records.JoinTxns(txn, save), "", err
}

// supersedes reports whether an operation ends an active rollout instead of waiting for it. A start may wait for a job without end, and
// a user must be able to stop that job.
func (op operation) supersedes(active *api.StackRollout) bool {
	if active.Verb == "" {
		return op.plan.RemovesStack()
	}

	if active.Verb == api.VerbStop {
		// A stop may take long, and compose kill must not wait for it. But none of its services may be left running.
		isLeftOut := func(entry api.ServiceProgress) bool { return !entry.Done && op.plan.Steps.Step(entry.Service) == nil }
		return op.record.Rollout.Verb.EndsReplicas() && !slices.ContainsFunc(active.Services, isLeftOut)
	}

	// An update of a secret ends by itself, and must get to roll back content that has failed.
	starts := !active.Verb.EndsReplicas() && active.Verb != api.VerbUpdateContent
	isStoppedNow := func(entry api.ServiceProgress) bool { return !entry.Done && op.plan.Steps.Step(entry.Service) != nil }
	return starts && op.record.Rollout.Verb.EndsReplicas() && slices.ContainsFunc(active.Services, isStoppedNow)
}

// OperationInspect returns the progress of an operation, until some minutes after its end.
func (s *Stacks) OperationInspect(ctx context.Context, id string) (api.StackRollout, error) {
	if err := s.Services.CheckFollows("read operation " + id); err != nil {
		return api.StackRollout{}, err
	}

	h, err := s.records().LoadOperation(ctx, id, store.ReadLocal)
	if errors.Is(err, errdefs.ErrNotFound) {
		h, err = s.records().LoadOperation(ctx, id, store.ReadFromLeader)
	}
	if err != nil {
		return api.StackRollout{}, err
	}
	s.openLogs(h.Rollout)
	return *h.Rollout, nil
}
