package control

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// records reads the objects in the store, and commits changes to them.
type records struct {
	storeError func() error // optional
	store      store.Store
	cluster    Cluster
	within     Guard         // optional
	rollout    *rolloutCache // optional
}

func (c *Control) records() records {
	return records{storeError: c.StoreError, store: c.Store, cluster: c.Cluster, within: c.within, rollout: c.rollout}
}

func (r records) checkFollows(what string) error {
	if r.storeError == nil {
		return nil
	}
	if err := r.storeError(); err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	return nil
}

// commit writes the transaction that plan returns, and replans if any service, secret or config changed concurrently.
// The first attempt reads the local replica. An error from plan is returned only after a fresh read confirms it.
func (r records) commit(
	ctx context.Context, what string, plan func(ctx context.Context, fresh bool) (store.Txn, error),
) (store.Revision, error) {
	if err := r.checkFollows(what); err != nil {
		return 0, err
	}

	ctx, cancel := r.cluster.WithLeader(ctx)
	defer cancel()

	attempt := func(fresh bool) (store.Txn, error) {
		names, _, err := store.Get(ctx, r.store, object.KeyNames, fresh)
		if err != nil {
			return store.Txn{}, r.cluster.Explain(what, err)
		}

		var guard store.Txn
		if r.within != nil {
			if guard, err = r.within(ctx, fresh); err != nil {
				return guard, err
			}
		}

		txn, err := plan(ctx, fresh)
		txn.If = append(slices.Concat(txn.If, guard.If), store.Cond{Key: object.KeyNames, Rev: names.Rev})
		txn.Then = append(slices.Concat(txn.Then, guard.Then), store.Op{Key: object.KeyNames, Value: []byte(time.Now().UTC().Format(time.RFC3339Nano))})
		return txn, err
	}

	var refusal error
	fresh := false
	rev, err := store.Update(ctx, r.store, func() (txn store.Txn, _ error) {
		if txn, refusal = attempt(fresh); refusal != nil && !fresh {
			txn, refusal = attempt(true)
		}
		fresh = true
		return txn, refusal
	})

	switch {
	case refusal != nil:
		return 0, refusal
	case err != nil:
		return 0, r.cluster.Explain(what, err)
	case r.rollout != nil:
		return rev, nil
	}
	return rev, r.cluster.Synced(ctx)
}

// requestOfLeader stores a request in a service's record, and starts no update.
func (r records) requestOfLeader(ctx context.Context, what, ref string, setRequest func(*object.Service)) error {
	_, err := r.commit(ctx, what, func(ctx context.Context, _ bool) (store.Txn, error) {
		now, err := serviceKind.one(ctx, r, ref)
		if err != nil {
			return store.Txn{}, err
		}
		asked := *now
		setRequest(&asked)
		op, err := object.Put(object.KeyService+now.ID, &asked)
		return store.Txn{If: []store.Cond{{Key: op.Key, Rev: now.Rev}}, Then: []store.Op{op}}, err
	})
	return err
}
