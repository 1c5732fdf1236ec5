package records

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/control"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/storage"
)

// This file reads and writes a stack's history in the cluster's store. The history consists of the stack's record,
// which lists the releases, and of one more key for the spec of each release.

// Store reads and writes the stacks' records.
type Store struct {
	Log      *slog.Logger
	Services *control.Control
}

func (s *Store) store() store.Store { return s.Services.Store }

// Refusal marks an error of Update's buildTxn that is the answer to the user's request, and no error of the store.
type Refusal struct{ Err error }

func (r Refusal) Error() string { return r.Err.Error() }

func (r Refusal) Unwrap() error { return r.Err }

// Update commits the transaction that buildTxn returns, and waits until the other managers show the change. After
// a conflict, buildTxn is called again. operation names the user's request in error messages.
func (s *Store) Update(ctx context.Context, operation string, buildTxn func(context.Context) (store.Txn, error)) error {
	if err := s.Services.CheckFollows(operation); err != nil {
		return err
	}

	cluster := s.Services.Cluster
	ctx, cancel := cluster.WithLeader(ctx)
	defer cancel()

	rev, err := store.Update(ctx, s.store(), func() (store.Txn, error) { return buildTxn(ctx) })
	refused, isRefused := errors.AsType[Refusal](err)
	switch {
	case isRefused:
		return refused.Err
	case err != nil:
		// Tell the user what to do about an error of the store.
		return cluster.Explain(operation, err)
	case rev == 0:
		// The transaction was empty, so there is no change to wait for.
		return nil
	}
	return cluster.Synced(ctx)
}

// LoadRecord reads a stack's record, without the specs of its releases. If the stack has no record, the history is
// empty and its Rev is 0. Unless fresh is set, the result may lag behind the latest write.
func (s *Store) LoadRecord(ctx context.Context, name string, fresh bool) (*History, error) {
	h := NewHistory(name)
	unchanged, err := store.GetJSON(ctx, s.store(), object.KeyStack+name, fresh, &h.Stack)
	h.Rev = unchanged.Rev
	return h, err
}

// LoadHistory reads a stack's whole history, including the specs of its releases.
func (s *Store) LoadHistory(ctx context.Context, name string) (*History, error) {
	h, err := s.LoadRecord(ctx, name, store.ReadLocal)
	if err != nil {
		return nil, err
	}
	return h, s.LoadSpecs(ctx, h)
}

// LoadSpecs reads the specs of a stack's releases into h.
func (s *Store) LoadSpecs(ctx context.Context, h *History) error {
	if h.Rev == 0 || h.IsOperation() {
		return nil // there are no releases
	}

	pairs, _, err := s.store().Range(ctx, object.KeyRelease+h.Name+"/", store.ReadLocal)
	h.Specs = map[int]*api.ReleaseSpec{}
	for _, pair := range pairs {
		release, err := object.Unpack[object.Release](pair.Value)
		if err != nil {
			return fmt.Errorf("read %s: %w", pair.Key, err)
		}
		h.Specs[release.Number] = &release.ReleaseSpec
	}
	return err
}

// LoadCurrentSpec reads only the spec of the last successful release into h, if there is one.
func (s *Store) LoadCurrentSpec(ctx context.Context, h *History) error {
	current := h.Current()
	if current == nil {
		return nil
	}
	pair, exists, err := store.Get(ctx, s.store(), object.ReleaseKey(h.Name, current.Number), store.ReadLocal)
	if err != nil || !exists {
		return err
	}
	release, err := object.Unpack[object.Release](pair.Value)
	if err != nil {
		return fmt.Errorf("read %s: %w", pair.Key, err)
	}
	h.Specs = map[int]*api.ReleaseSpec{current.Number: &release.ReleaseSpec}
	return nil
}

// IfUnchanged returns the condition that nobody has written the stack's record since h was read.
func (h *History) IfUnchanged() store.Cond {
	return store.Cond{Key: h.Key(), Rev: h.Rev}
}

// SaveTxn returns the transaction that stores h with all its pending changes. The transaction fails if the record has
// changed since h was read.
func (h *History) SaveTxn() (store.Txn, error) {
	ops := slices.Clone(h.PendingOps)
	for _, number := range h.UnsavedSpecs {
		spec := h.Specs[number]
		if spec == nil {
			// The release was pruned before it was ever stored.
			continue
		}

		release := &object.Release{Stack: h.Name, Number: number, ReleaseSpec: *spec}
		putRelease, err := object.Pack(object.ReleaseKey(h.Name, number), release)
		if err != nil {
			return store.Txn{}, err
		}
		ops = append(ops, putRelease)
	}

	if !h.SavesOnlySpecs {
		putRecord, err := object.Put(h.Key(), h.Stack)
		if err != nil {
			return store.Txn{}, err
		}
		ops = append(ops, putRecord)
	}
	return store.Txn{If: append(slices.Clip(h.PendingConds), h.IfUnchanged()), Then: ops}, nil
}

// LoadClaim reads the claim on a stack, which is empty if there is none. The returned condition holds for as long as
// nobody takes, renews or deletes the claim.
func (s *Store) LoadClaim(ctx context.Context, name string) (claim api.StackClaim, unchanged store.Cond, err error) {
	unchanged, err = store.GetJSON(ctx, s.store(), object.KeyClaim+name, store.ReadFromLeader, &claim)
	return claim, unchanged, err
}

// KeyOperationPlan, followed by a rollout's ID, is the store key of the RolloutPlan of an operation that is under way.
const KeyOperationPlan = "stack-operation-plan/"

// JoinTxns returns a transaction with the conditions and writes of both.
func JoinTxns(first, second store.Txn) store.Txn {
	return store.Txn{If: slices.Concat(first.If, second.If), Then: slices.Concat(first.Then, second.Then)}
}

// LoadOperation reads an operation's record.
func (s *Store) LoadOperation(ctx context.Context, id string, fresh bool) (*History, error) {
	h := &History{}
	unchanged, err := store.GetJSON(ctx, s.store(), object.KeyOperation+id, fresh, &h.Stack)
	if err == nil && h.Rollout == nil {
		err = errdefs.ErrNotFound.WithMessage("the cluster no longer knows how the command has ended: see minictl compose ps -a")
	}
	h.Rev = unchanged.Rev
	return h, err
}

// KeyRolloutPlan, followed by a stack's name, is the store key of the stack's RolloutPlan. The key exists only while a
// rollout is in progress.
const KeyRolloutPlan = "stack-course/"

// MergeRecord imports a stack's record from the store of an abandoned partition: hosts that went on separately after
// `cluster recover`, and now rejoin the cluster. It returns a name for the record, for use in messages.
func (s *Store) MergeRecord(ctx context.Context, key string, abandoned map[string][]byte) (string, error) {
	var record api.Stack
	if err := json.Unmarshal(abandoned[key], &record); err != nil {
		return key, err
	}

	// Import only the location of the stack's data. The partition's releases could clash with the cluster's.
	imported := api.Stack{Name: record.Name, StackSite: record.StackSite, Left: record.Left}
	ifAbsent := []store.Cond{{Key: key}}
	err := store.PutJSON(ctx, s.store(), ifAbsent, map[string]any{key: imported})
	if errdefs.IsConflict(err) {
		// The cluster has its own record of this stack, which wins.
		err = nil
	}
	return "stack " + record.Name, err
}

// RemovalTxn returns the transaction that deletes a stack's history. If forgetSite is set, the transaction also forgets
// the hosts and folders in which the stack has left data, and whose data that is.
func (h *History) RemovalTxn(forgetSite bool) (store.Txn, error) {
	recordOp := store.Op{Key: object.KeyStack + h.Name, Delete: true}

	leftovers := storage.LeftoverSpecs(h.LastDeployedSpec(), h.Left)
	leavesDataOnHosts := h.WritesHostPaths || len(leftovers) > 0
	if (leavesDataOnHosts || h.leavesVolumes()) && !forgetSite {
		site := api.StackSite{Home: h.Home, Source: h.Source, Repository: h.Repository, NamedIn: h.NamedIn}
		if leavesDataOnHosts {
			// Nothing else in the cluster knows of data in host directories, so keep its location.
			site = h.StackSite
		}
		var err error
		recordOp, err = object.Put(recordOp.Key, api.Stack{Name: h.Name, StackSite: site, Left: leftovers, LeftRoutes: h.LastRoutes()})
		if err != nil {
			return store.Txn{}, err
		}
	}

	ops := []store.Op{recordOp, {Key: KeyRolloutPlan + h.Name, Delete: true}}
	for _, release := range h.Releases {
		ops = append(ops, store.Op{Key: object.ReleaseKey(h.Name, release.Number), Delete: true})
	}
	return store.Txn{If: []store.Cond{h.IfUnchanged()}, Then: ops}, nil
}
