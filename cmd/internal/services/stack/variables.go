package stack

import (
	"context"
	"strings"
	"time"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
	"github.com/minictl/minictl/cmd/internal/services/stack/variables"
)

// The cluster keeps a stack's .env apart from its releases. Clients fill the values into the compose files, so only a deploy applies them.

// StackVariables returns a stack's stored variables. The stack need not exist.
func (s *Stacks) StackVariables(ctx context.Context, name string, withValues bool) (api.StackVariables, error) {
	record, unchanged, err := s.records().LoadVariables(ctx, name, store.ReadLocal)
	response := api.StackVariables{Version: uint64(unchanged.Rev), Variables: record.Variables}
	if err == nil && withValues {
		response.Variables, err = record.Open(s.Services.Sealer)
	}
	return response, err
}

// StackVariablesUpdate sets and removes stored variables.
func (s *Stacks) StackVariablesUpdate(ctx context.Context, name string, update api.VariablesUpdate) (api.VariablesResult, error) {
	var result api.VariablesResult
	if err := validateStackName(name); err != nil {
		return result, err
	}

	err := s.records().Update(ctx, "change the variables of "+name, func(ctx context.Context) (store.Txn, error) {
		record, unchanged, err := s.records().LoadVariables(ctx, name, store.ReadFromLeader)
		if err != nil {
			return store.Txn{}, err
		}
		present := record.Variables
		if !update.RemoveAll { // which must work even if the key is lost
			if present, err = record.Open(s.Services.Sealer); err != nil {
				return store.Txn{}, records.Refusal{Err: err}
			}
		}

		var next []api.Variable
		next, result, err = variables.Apply(present, update, api.RequesterOf(ctx).Author, time.Now().UTC())
		if err != nil {
			return store.Txn{}, records.Refusal{Err: err}
		}
		if len(result.Signed()) == 0 {
			return store.Txn{}, nil
		}

		if len(result.Removed) > 0 {
			if err := s.checkRemoval(ctx, name, "its stored "+strings.Join(result.Removed, ", ")+" would be removed"); err != nil {
				return store.Txn{}, err
			}
		}

		op, err := s.records().VariablesOp(name, next)
		if err != nil {
			return store.Txn{}, err
		}
		txn := store.Txn{If: []store.Cond{unchanged}, Then: []store.Op{op}}
		return s.records().WithJournal(ctx, txn, name, api.NewStackChange(ctx, "variables "+strings.Join(result.Signed(), " ")))
	})
	return result, err
}

// variablesRefusals refuses a release that was not made from the stack's present variables. It would undo a colleague's change of them.
func (s *Stacks) variablesRefusals(ctx context.Context, name string, req api.StackDeploy) ([]string, error) {
	_, unchanged, err := s.records().LoadVariables(ctx, name, store.ReadLocal)
	version := uint64(unchanged.Rev)
	switch {
	case err != nil || planning.IsRollbackRequest(req):
		return nil, err
	case req.VariablesVersion == nil && version != 0:
		return []string{"the cluster stores its variables, and the request lacks their VariablesVersion: use minictl deploy"}, nil
	case req.VariablesVersion != nil && *req.VariablesVersion != version:
		return []string{"its stored variables have changed since this command read them: repeat the command"}, nil
	}
	return nil, nil
}
