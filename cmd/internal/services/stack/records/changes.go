package records

import (
	"context"
	"slices"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/journal"
)

// A stack's journal lists who has changed what. It lasts for as long as the cluster has releases, variables or a policy of the stack. So
// that of a protected stack also says who has removed the stack.

// EndedReleases returns the entries for the releases whose state is final.
func (h *History) EndedReleases() (changes []api.StackChange) {
	for _, release := range h.Releases {
		if release.State.Ended() {
			changes = append(changes, api.StackChange{Time: release.Time, Author: release.Author, Release: &release})
		}
	}
	return changes
}

// WithJournal adds entries for a stack's journal to a transaction. If the transaction leaves nothing else of the stack, it deletes the
// journal instead.
func (s *Store) WithJournal(ctx context.Context, txn store.Txn, name string, changes ...api.StackChange) (store.Txn, error) {
	j, err := journal.Load(ctx, s.store(), name)
	if err != nil {
		return txn, err
	}
	isKnown, err := s.isKnownAfter(ctx, txn, name)
	if err != nil {
		return txn, err
	}

	if !isKnown {
		txn.Then = append(txn.Then, j.Clear()...)
		return txn, nil
	}
	ops, err := j.Add(changes...)
	txn.Then = append(txn.Then, ops...)
	return txn, err
}

// isKnownAfter reports whether the cluster has a record, variables or a policy of a stack once a transaction has committed.
func (s *Store) isKnownAfter(ctx context.Context, txn store.Txn, name string) (bool, error) {
	for _, kind := range []string{object.KeyStack, object.KeyVariables, object.KeyPolicy} {
		_, exists, err := store.Get(ctx, s.store(), kind+name, store.ReadLocal)
		if i := slices.IndexFunc(txn.Then, func(op store.Op) bool { return op.Key == kind+name }); i >= 0 {
			exists = !txn.Then[i].Delete
		}
		if err != nil || exists {
			return exists, err
		}
	}
	return false, nil
}

// RecordChange notes a change that has been made already, so a failure is only logged.
func (s *Store) RecordChange(ctx context.Context, name, summary string) {
	change := api.NewStackChange(ctx, summary)
	s.Log.Info("a stack was changed", "stack", name, "author", change.Author, "change", summary)

	ctx, cancel := s.Services.Cluster.WithLeader(ctx)
	defer cancel()
	_, err := store.Update(ctx, s.store(), func() (store.Txn, error) { return s.WithJournal(ctx, store.Txn{}, name, change) })
	if err != nil {
		s.Log.Warn("a change is missing from its stack's history", "stack", name, "err", err)
	}
}
