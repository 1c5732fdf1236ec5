package stack

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// This file reads and writes a stack's history in the cluster's store. The history consists of the stack's record,
// which lists the releases, and of one more key for the spec of each release.
//
// A release is one numbered version of a stack's services. A stack's home is the host that stands in for compose's single
// machine. Its site is the home and the project's folder there.

func (s *Stacks) store() store.Store { return s.Services.Store }

// refusal marks an error of updateStore's buildTxn that is the answer to the user's request, and no error of the store.
type refusal struct{ error }

func (r refusal) Unwrap() error { return r.error }

// updateStore commits the transaction that buildTxn returns, and waits until the other managers show the change. After
// a conflict, buildTxn is called again. operation names the user's request in error messages.
func (s *Stacks) updateStore(ctx context.Context, operation string, buildTxn func(context.Context) (store.Txn, error)) error {
	if err := s.Services.CheckFollows(operation); err != nil {
		return err
	}

	cluster := s.Services.Cluster
	ctx, cancel := cluster.WithLeader(ctx)
	defer cancel()

	rev, err := store.Update(ctx, s.store(), func() (store.Txn, error) { return buildTxn(ctx) })
	refused, isRefused := errors.AsType[refusal](err)
	switch {
	case isRefused:
		return refused.error
	case err != nil:
		// Tell the user what to do about an error of the store.
		return cluster.Explain(operation, err)
	case rev == 0:
		// The transaction was empty, so there is no change to wait for.
		return nil
	}
	return cluster.Synced(ctx)
}

// CatchUp returns once this host's copy of the store has every change so far. It precedes the answers that a user acts on, and that write
// nothing: a manager that is cut off would give them from its outdated copy. operation is as for updateStore.
func (s *Stacks) CatchUp(ctx context.Context, operation string) error {
	if err := s.Services.CheckFollows(operation); err != nil {
		return err
	}

	cluster := s.Services.Cluster
	ctx, cancel := cluster.WithLeader(ctx)
	defer cancel()

	// Any read from the leader waits for the local copy.
	if _, _, err := store.Get(ctx, s.store(), object.KeyNames, store.ReadFromLeader); err != nil {
		return cluster.Explain(operation, err)
	}
	return nil
}

// loadRecord reads a stack's record, without the specs of its releases. If the stack has no record, the history is
// empty and its Rev is 0. Unless fresh is set, the result may lag behind the latest write.
func (s *Stacks) loadRecord(ctx context.Context, name string, fresh bool) (*history, error) {
	h := newHistory(name)
	unchanged, err := store.GetJSON(ctx, s.store(), object.KeyStack+name, fresh, &h.Stack)
	h.Rev = unchanged.Rev
	return h, err
}

// loadHistory reads a stack's whole history, including the specs of its releases.
func (s *Stacks) loadHistory(ctx context.Context, name string) (*history, error) {
	h, err := s.loadRecord(ctx, name, store.ReadLocal)
	if err != nil {
		return nil, err
	}
	return h, s.loadSpecs(ctx, h)
}

// loadSpecs reads the specs of a stack's releases into h.
func (s *Stacks) loadSpecs(ctx context.Context, h *history) error {
	if h.Rev == 0 || h.isOperation() {
		return nil // there are no releases
	}

	pairs, _, err := s.store().Range(ctx, object.KeyRelease+h.Name+"/", store.ReadLocal)
	h.specs = map[int]*api.ReleaseSpec{}
	for _, pair := range pairs {
		release, err := object.Unpack[object.Release](pair.Value)
		if err != nil {
			return fmt.Errorf("read %s: %w", pair.Key, err)
		}
		h.specs[release.Number] = &release.ReleaseSpec
	}
	return err
}

// ifUnchanged returns the condition that nobody has written the stack's record since h was read.
func (h *history) ifUnchanged() store.Cond {
	return store.Cond{Key: h.key(), Rev: h.Rev}
}

// saveTxn returns the transaction that stores h with all its pending changes. The transaction fails if the record has
// changed since h was read.
func (h *history) saveTxn() (store.Txn, error) {
	ops := slices.Clone(h.pendingOps)
	for _, number := range h.unsavedSpecs {
		spec := h.specs[number]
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

	putRecord, err := object.Put(h.key(), h.Stack)
	if err != nil {
		return store.Txn{}, err
	}
	return store.Txn{If: append(slices.Clip(h.pendingConds), h.ifUnchanged()), Then: append(ops, putRecord)}, nil
}

// removalTxn returns the transaction that deletes a stack's history. If forgetSite is set, the transaction also forgets
// the hosts and folders in which the stack has left data, and whose data that is.
func (h *history) removalTxn(forgetSite bool) (store.Txn, error) {
	recordOp := store.Op{Key: object.KeyStack + h.Name, Delete: true}

	leftovers := leftoverSpecs(h.lastDeployedSpec(), h.Left)
	leavesDataOnHosts := h.WritesHostPaths || len(leftovers) > 0
	if (leavesDataOnHosts || h.leavesVolumes()) && !forgetSite {
		site := api.StackSite{Source: h.Source, Repository: h.Repository}
		if leavesDataOnHosts {
			// Nothing else in the cluster knows of data in host directories, so keep its location.
			site = h.StackSite
		}
		var err error
		recordOp, err = object.Put(recordOp.Key, api.Stack{Name: h.Name, StackSite: site, Left: leftovers})
		if err != nil {
			return store.Txn{}, err
		}
	}

	ops := []store.Op{recordOp, {Key: keyRolloutPlan + h.Name, Delete: true}}
	for _, release := range h.Releases {
		ops = append(ops, store.Op{Key: object.ReleaseKey(h.Name, release.Number), Delete: true})
	}
	return store.Txn{If: []store.Cond{h.ifUnchanged()}, Then: ops}, nil
}

// loadRollbackPlan returns how a stack's active rollout would be undone. It returns nil if there is none, or its plan is damaged.
func (s *Stacks) loadRollbackPlan(ctx context.Context, name string) *rollbackPlan {
	pair, exists, err := store.Get(ctx, s.store(), keyRolloutPlan+name, store.ReadLocal)
	if err != nil || !exists {
		return nil
	}
	stored, err := object.Unpack[rolloutPlan](pair.Value)
	if err != nil {
		return nil
	}
	return stored.Rollback
}
