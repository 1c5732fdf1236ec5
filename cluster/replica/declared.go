package replica

import (
	"context"

	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cluster/store"
)

// Kinds returns the table of what the store may hold.
func (rep *LocalStore) Kinds() kinds.Table { return rep.cfg.Kinds }

// declared holds this host's own writes to the table of kinds, whether it leads or not.
type declared struct {
	store.Store
	rep *LocalStore
}

// Txn implements store.Store.
func (d declared) Txn(ctx context.Context, t store.Txn) (store.Revision, error) {
	if err := d.rep.cfg.Kinds.CheckWrite(t); err != nil {
		return 0, err
	}
	if err := d.rep.Histories.halted(); err != nil { // the leader would refuse it, and be asked again until ctx ends
		return 0, err
	}
	return d.Store.Txn(ctx, t)
}

// Range implements store.Store. While the cluster is halted, no state is the current one.
func (d declared) Range(ctx context.Context, prefix string, fresh bool) ([]store.Pair, store.Revision, error) {
	if fresh {
		if err := d.rep.Histories.halted(); err != nil {
			return nil, 0, err
		}
	}
	return d.Store.Range(ctx, prefix, fresh)
}
