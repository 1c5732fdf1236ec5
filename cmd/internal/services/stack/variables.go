package stack

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/variables"
)

// The cluster keeps a stack's .env apart from its releases. Clients fill the values into the compose files, so only a deploy applies them.

// StackVariables returns a stack's stored variables. The stack need not exist.
func (s *Stacks) StackVariables(ctx context.Context, name string, withValues bool) (api.StackVariables, error) {
	record, unchanged, err := s.loadVariables(ctx, name, store.ReadLocal)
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

	err := s.updateStore(ctx, "change the variables of "+name, func(ctx context.Context) (store.Txn, error) {
		record, unchanged, err := s.loadVariables(ctx, name, store.ReadFromLeader)
		if err != nil {
			return store.Txn{}, err
		}
		present := record.Variables
		if !update.RemoveAll { // which must work even if the key is lost
			if present, err = record.Open(s.Services.Sealer); err != nil {
				return store.Txn{}, refusal{err}
			}
		}

		var next []api.Variable
		next, result, err = variables.Apply(present, update, api.RequesterOf(ctx).Author, time.Now().UTC())
		if err != nil {
			return store.Txn{}, refusal{err}
		}
		if len(result.Signed()) == 0 {
			return store.Txn{}, nil
		}

		if len(result.Removed) > 0 {
			if err := s.checkRemoval(ctx, name, "its stored "+strings.Join(result.Removed, ", ")+" would be removed"); err != nil {
				return store.Txn{}, err
			}
		}

		op, err := s.variablesOp(name, next)
		if err != nil {
			return store.Txn{}, err
		}
		txn := store.Txn{If: []store.Cond{unchanged}, Then: []store.Op{op}}
		return s.withJournal(ctx, txn, name, newChange(ctx, "variables "+strings.Join(result.Signed(), " ")))
	})
	return result, err
}

func (s *Stacks) loadVariables(ctx context.Context, name string, fresh bool) (record variables.Record, unchanged store.Cond, err error) {
	unchanged, err = store.GetJSON(ctx, s.store(), object.KeyVariables+name, fresh, &record)
	return record, unchanged, err
}

// variablesOp returns the write that gives a stack these variables and no others.
func (s *Stacks) variablesOp(name string, all []api.Variable) (store.Op, error) {
	key := object.KeyVariables + name
	if len(all) == 0 {
		return store.Op{Key: key, Delete: true}, nil
	}
	record, err := variables.Seal(s.Services.Sealer, name, all)
	if err != nil {
		return store.Op{}, err
	}
	return object.Put(key, record)
}

// variablesRefusals refuses a release that was not made from the stack's present variables. It would undo a colleague's change of them.
func (s *Stacks) variablesRefusals(ctx context.Context, name string, req api.StackDeploy) ([]string, error) {
	_, unchanged, err := s.loadVariables(ctx, name, store.ReadLocal)
	version := uint64(unchanged.Rev)
	switch {
	case err != nil || isRollbackRequest(req):
		return nil, err
	case req.VariablesVersion == nil && version != 0:
		return []string{"the cluster stores its variables, and the request lacks their VariablesVersion: use minictl deploy"}, nil
	case req.VariablesVersion != nil && *req.VariablesVersion != version:
		return []string{"its stored variables have changed since this command read them: repeat the command"}, nil
	}
	return nil, nil
}

// mergeVariables imports the variables of an abandoned partition, unless the cluster has its own. It seals them anew, because only
// that partition's hosts may have their key.
func (s *Stacks) mergeVariables(ctx context.Context, key string, abandoned map[string][]byte) (string, error) {
	var record variables.Record
	if err := json.Unmarshal(abandoned[key], &record); err != nil {
		return key, err
	}

	op := store.Op{Key: key, Value: abandoned[key]}
	if opened, err := record.Open(s.Services.Sealer); err == nil {
		if op, err = s.variablesOp(record.Name, opened); err != nil {
			return key, err
		}
	}

	_, err := s.store().Txn(ctx, store.Txn{If: []store.Cond{{Key: key}}, Then: []store.Op{op}})
	if errdefs.IsConflict(err) {
		err = kinds.ErrReplaced
	}
	return fmt.Sprintf("the variables of stack %s", record.Name), err
}
