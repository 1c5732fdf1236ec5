package hosttest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/store"
)

// LocalStore is one host's access to a shared store. It can lag, refuse a key, and be cut off.
type LocalStore struct {
	store.Store
	Stale  []store.Pair // if not nil, what reads return that do not ask for fresh data
	Refuse string       // a key that can be neither written nor deleted

	mu  sync.Mutex // lets Cut and Mend be called while the host's goroutines run
	cut bool
}

// Cut freezes the replica. Writes and fresh reads fail from now on.
func (r *LocalStore) Cut(t *testing.T) {
	t.Helper()
	pairs, _, err := r.Store.Range(t.Context(), "", false)
	if err != nil {
		t.Fatal(err)
	}
	r.set(pairs, true)
}

// Mend undoes Cut.
func (r *LocalStore) Mend() { r.set(nil, false) }

func (r *LocalStore) set(stale []store.Pair, cut bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.Stale, r.cut = stale, cut
}

func (r *LocalStore) get() (stale []store.Pair, cut bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.Stale, r.cut
}

// Range implements store.Store.
func (r *LocalStore) Range(ctx context.Context, prefix string, fresh bool) ([]store.Pair, store.Revision, error) {
	stale, cut := r.get()
	if fresh && cut {
		return nil, 0, errdefs.ErrUnavailable
	}
	if fresh || stale == nil {
		return r.Store.Range(ctx, prefix, fresh)
	}
	return slices.DeleteFunc(slices.Clone(stale), func(p store.Pair) bool { return !strings.HasPrefix(p.Key, prefix) }), 1, nil
}

// Txn implements store.Store.
func (r *LocalStore) Txn(ctx context.Context, t store.Txn) (store.Revision, error) {
	if _, cut := r.get(); cut {
		return 0, errdefs.ErrUnavailable
	}
	if slices.ContainsFunc(t.Then, func(op store.Op) bool { return r.Refuse != "" && op.Key == r.Refuse }) {
		return 0, fmt.Errorf("write raft.db: %w", errdefs.ErrResourceExhausted)
	}
	return r.Store.Txn(ctx, t)
}
