package records

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// ProtectedAmong returns those of some stacks that are protected.
func (s *Store) ProtectedAmong(ctx context.Context, names ...string) (protected []string, err error) {
	for _, name := range names {
		p, _, err := s.LoadPolicy(ctx, name, store.ReadLocal)
		if err != nil {
			return nil, err
		}
		if p.Protected {
			protected = append(protected, name)
		}
	}
	return protected, nil
}

// WithoutPreview adds to a transaction the deletion of a preview's policy and variables. It does nothing to a lasting stack.
func (s *Store) WithoutPreview(ctx context.Context, txn store.Txn, name string) (store.Txn, error) {
	p, unchanged, err := s.LoadPolicy(ctx, name, store.ReadFromLeader)
	if err != nil || !p.IsPreview() {
		return txn, err
	}
	record, variablesUnchanged, err := s.LoadVariables(ctx, name, store.ReadLocal)

	txn.If = append(txn.If, unchanged, variablesUnchanged)
	txn.Then = append(txn.Then, store.Op{Key: unchanged.Key, Delete: true})
	// Variables that were stored after the expiry are meant for the next preview of that name.
	if !slices.ContainsFunc(record.Variables, func(v api.Variable) bool { return v.Updated.After(p.Expires) }) {
		txn.Then = append(txn.Then, store.Op{Key: variablesUnchanged.Key, Delete: true})
	}
	return txn, err
}

// LoadPolicy reads a stack's policy. The condition holds until that changes.
func (s *Store) LoadPolicy(ctx context.Context, name string, fresh bool) (p object.Policy, unchanged store.Cond, err error) {
	unchanged, err = store.GetJSON(ctx, s.store(), object.KeyPolicy+name, fresh, &p)
	return p, unchanged, err
}

// PolicyTxn returns the transaction that replaces a stack's policy, and notes that in the journal. An empty policy is not stored.
func (s *Store) PolicyTxn(ctx context.Context, name string, p object.Policy, unchanged store.Cond, summary string) (store.Txn, error) {
	op, err := object.Put(unchanged.Key, p)
	if err != nil {
		return store.Txn{}, err
	}
	if p.StackPolicy == (api.StackPolicy{}) {
		op = store.Op{Key: unchanged.Key, Delete: true}
	}
	txn := store.Txn{If: []store.Cond{unchanged}, Then: []store.Op{op}}
	return s.WithJournal(ctx, txn, name, api.NewStackChange(ctx, summary))
}

// WithProtectedVolumes adds to the removal of a protected stack a record of its volumes, so that their protection lasts.
func (s *Store) WithProtectedVolumes(ctx context.Context, txn store.Txn, name string) (store.Txn, error) {
	p, unchanged, err := s.LoadPolicy(ctx, name, store.ReadLocal)
	if err != nil || !p.Protected {
		return txn, err
	}
	services, err := object.Services(ctx, s.store(), store.ReadLocal)
	if err != nil {
		return txn, err
	}

	p.Volumes = xslices.SortedUnique(append(p.Volumes, object.WrittenVolumes(ctx, s.store(), name, services)...))
	put, err := object.Put(unchanged.Key, p)
	txn.If = append(txn.If, unchanged)
	txn.Then = append(txn.Then, put)
	return txn, err
}

// MergePolicy imports a stack's protection and limits from an abandoned partition, but no expiry: the cluster may have a lasting stack of
// that name.
func (s *Store) MergePolicy(ctx context.Context, key string, abandoned map[string][]byte) (string, error) {
	name := strings.TrimPrefix(key, object.KeyPolicy)
	var theirs object.Policy
	if err := json.Unmarshal(abandoned[key], &theirs); err != nil {
		return key, err
	}
	if theirs.IsPreview() {
		return "the expiry of preview " + name, errors.New("it could apply to a lasting stack of that name, so remove the preview by hand")
	}

	_, err := s.store().Txn(ctx, store.Txn{If: []store.Cond{{Key: key}}, Then: []store.Op{{Key: key, Value: abandoned[key]}}})
	if errdefs.IsConflict(err) {
		err = kinds.ErrReplaced
	}
	if !theirs.Protected {
		return "the limits of stack " + name, err
	}
	return "the protection of stack " + name, err
}
