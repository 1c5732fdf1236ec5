package records

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/variables"
)

// LoadVariables reads a stack's sealed variables. The condition holds until they change.
func (s *Store) LoadVariables(ctx context.Context, name string, fresh bool) (record variables.Record, unchanged store.Cond, err error) {
	unchanged, err = store.GetJSON(ctx, s.store(), object.KeyVariables+name, fresh, &record)
	return record, unchanged, err
}

// VariablesOp returns the write that gives a stack these variables and no others.
func (s *Store) VariablesOp(name string, all []api.Variable) (store.Op, error) {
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

// MergeVariables imports the variables of an abandoned partition, unless the cluster has its own. It seals them anew, because only
// that partition's hosts may have their key.
func (s *Store) MergeVariables(ctx context.Context, key string, abandoned map[string][]byte) (string, error) {
	var record variables.Record
	if err := json.Unmarshal(abandoned[key], &record); err != nil {
		return key, err
	}

	op := store.Op{Key: key, Value: abandoned[key]}
	if opened, err := record.Open(s.Services.Sealer); err == nil {
		if op, err = s.VariablesOp(record.Name, opened); err != nil {
			return key, err
		}
	}

	_, err := s.store().Txn(ctx, store.Txn{If: []store.Cond{{Key: key}}, Then: []store.Op{op}})
	if errdefs.IsConflict(err) {
		err = kinds.ErrReplaced
	}
	return fmt.Sprintf("the variables of stack %s", record.Name), err
}
