package feed

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/keyring"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/history"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/runtime/wait"
)

// Config is what Open needs.
type Config struct {
	File string // path of the worker's saved copy of the store
	// MaySave returns false while the saved copy must stay as it is. Optional.
	MaySave func() bool
	Key     keyring.Key // managers encrypt this worker's secrets with this key
	Log     *slog.Logger

	// Managers returns the IDs of the managers, sorted. The Follower accepts a feed from no other host.
	Managers func() []node.ID
	// Members counts the cluster's hosts.
	Members func() int
	// Client returns the current RPC client, or nil while this host is not listening.
	Client func() rpc.Sender
	// ScaleTimeout lengthens a timeout if a manager is far away.
	ScaleTimeout func(id node.ID, onLAN time.Duration) time.Duration
	// MajorityAlive reports whether enough voters are up to elect a leader.
	MajorityAlive func() bool
	// Commit has the leader apply a transaction.
	Commit func(ctx context.Context, leader string, t store.Txn) (store.Revision, error)
}

// Follower is a worker's store.Store. A worker takes no part in raft. It fills a local copy from a feed: a manager's
// stream of the keys that the worker may see. Writes go to the leader.
type Follower struct {
	cfg     Config
	mem     *memstore.Store // the worker's copy of the store
	applied store.Progress
	at      atomic.Pointer[history.Position] // see Position
	leader  leadership
	asked   atomic.Pointer[request] // the request that opened the latest stream

	saving  sync.Mutex  // serializes Save
	unsaved wait.Wakeup // signaled when the copy has changes to save

	ctx     context.Context // ends with Close
	cancel  context.CancelFunc
	running sync.WaitGroup
	close   func() error
}

var _ store.Store = (*Follower)(nil)

// Open loads the saved copy and starts to follow the managers. It does not wait for them.
func Open(cfg Config) *Follower {
	f := &Follower{cfg: cfg, mem: memstore.New(), unsaved: wait.NewWakeup()}
	f.ctx, f.cancel = context.WithCancel(context.Background())
	f.close = sync.OnceValue(f.shutdown)
	f.leader.init()

	if err := f.load(); err != nil {
		cfg.Log.Warn("this worker's copy of the cluster's state is lost; it will be fetched again", "err", err)
	}

	f.running.Go(f.follow)
	f.running.Go(f.keepSaved)
	return f
}

// Close stops following, ends every watch and saves the copy, which can still be read.
func (f *Follower) Close() error { return f.close() }

func (f *Follower) shutdown() error {
	f.cancel()
	f.running.Wait()

	var err error
	if len(f.unsaved) > 0 {
		err = f.Save()
	}
	return errors.Join(err, f.mem.Close())
}

// Usable returns an error once the Follower is closed.
func (f *Follower) Usable() error {
	if f.ctx.Err() != nil {
		return store.ErrClosed
	}
	return nil
}

// AppliedIndex returns the index of the last transaction that the worker's copy reflects.
func (f *Follower) AppliedIndex() uint64 { return f.applied.Index() }

// Position returns the copy's position in the store's history, or zero if the manager did not send one. Managers use
// the position to check that they have applied the same transactions as this worker.
func (f *Follower) Position() history.Position {
	if at := f.at.Load(); at != nil {
		return *at
	}
	return history.Position{}
}

// WaitApplied returns when the copy is no older than index, which may be a revision.
func (f *Follower) WaitApplied(ctx context.Context, index uint64) error {
	if err := f.applied.Wait(ctx, index, f.ctx.Done()); err != nil {
		return fmt.Errorf("wait for entry %d: this host has applied %d: %w", index, f.AppliedIndex(), err)
	}
	return nil
}

// Watch implements store.Store. The managers' filter can change a value without changing its revision. Such a change
// causes no event.
func (f *Follower) Watch(ctx context.Context, prefix string) (<-chan []store.Event, error) {
	return f.mem.Watch(ctx, prefix)
}

// Range implements store.Store, for the keys that this worker may see.
func (f *Follower) Range(ctx context.Context, prefix string, fresh bool) ([]store.Pair, store.Revision, error) {
	if fresh {
		if err := f.ask(ctx, "read "+prefix, f.catchUp); err != nil {
			return nil, 0, err
		}
	}
	return f.mem.Range(ctx, prefix, false)
}

// catchUp waits until the copy has every transaction that the leader had committed at the time of the call.
func (f *Follower) catchUp(ctx context.Context, leader string) error {
	client := f.cfg.Client()
	if client == nil {
		return errNotListening
	}

	rev, err := callBarrier.Do(ctx, client, node.ID(leader), struct{}{}) // returns the leader's current revision
	if err != nil {
		return err
	}
	return f.WaitApplied(ctx, uint64(rev))
}

var errNotListening = fmt.Errorf("this host is not listening: %w", errdefs.ErrUnavailable)

// Txn implements store.Store.
func (f *Follower) Txn(ctx context.Context, t store.Txn) (rev store.Revision, err error) {
	if err := t.Validate(); err != nil {
		return 0, err
	}
	if t.ID == "" {
		t.ID = store.NewID() // makes the retries harmless
	}

	err = f.ask(ctx, "apply transaction", func(ctx context.Context, leader string) (err error) {
		rev, err = f.cfg.Commit(ctx, leader, t)
		return err
	})
	if err != nil {
		return 0, err
	}

	// Let the caller read its own write. The transaction is committed even if that takes too long.
	ctx, cancel := context.WithTimeout(ctx, electionGrace)
	defer cancel()
	_ = f.WaitApplied(ctx, uint64(rev))
	return rev, nil
}

// retryPause is the pause before a leader that did not answer is asked again.
const retryPause = 50 * time.Millisecond

// ask runs an idempotent request on the leader. It retries until it has an answer, no leader can be expected, or ctx ends.
func (f *Follower) ask(ctx context.Context, what string, do func(ctx context.Context, leader string) error) error {
	for {
		// tenure is a context that ends when the leader changes. giveUp is when to stop waiting for a leader.
		leader, tenure, giveUp := f.leader.current()
		if err := f.Usable(); err != nil {
			return err
		}

		if leader != "" {
			// Cancel the call if the leader changes or is lost, because a leader that hangs never answers.
			call, cancel := context.WithCancel(ctx)
			stop := context.AfterFunc(tenure, cancel)
			err := do(call, leader)
			final := err == nil || !errdefs.IsUnavailable(err) && call.Err() == nil

			stop()
			cancel()
			if final {
				return err
			}
		} else if time.Now().After(giveUp) && !f.awaitsElection() {
			return fmt.Errorf("%s: no leader: this worker reaches no manager that leads: %w", what, errdefs.ErrUnavailable)
		}

		select {
		case <-time.After(retryPause):
		case <-tenure.Done():
		case <-ctx.Done():
		}
		if ctx.Err() != nil { // the first class is ErrUnavailable, because ctx may have been canceled for lack of a leader
			return fmt.Errorf("%s: no leader answered in time (%w, %w)", what, errdefs.ErrUnavailable, context.Cause(ctx))
		}
	}
}
