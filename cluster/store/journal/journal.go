package journal

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/history"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/runtime/wait"
)

// KV is a key and what is written there.
type KV struct {
	Key   string
	Value []byte
}

// Remote is an external store. Keys are relative to its prefix and consist of digits, letters, dots and slashes. After
// an error a write may or may not have happened.
type Remote interface {
	// Get is a linearizable read. The version changes with every write, and is 0 if the key does not exist.
	Get(ctx context.Context, key string) (value []byte, version uint64, err error)
	// Swap atomically writes head and, unless its key is empty, entry. It returns head's new version, or ErrConflict if
	// head was not at version.
	Swap(ctx context.Context, version uint64, head, entry KV) (uint64, error)
	// Put writes one key.
	Put(ctx context.Context, kv KV) error
	// Keys returns the keys below prefix, which ends with a slash.
	Keys(ctx context.Context, prefix string) ([]string, error)
	// Delete removes keys; absent ones are no error.
	Delete(ctx context.Context, keys ...string) error
	// Wait returns nil when key is, or may be, at another version.
	Wait(ctx context.Context, key string, version uint64) error
}

// Address holds an external store's location and credentials.
type Address struct {
	Hosts          []string // HOST:PORT each
	Prefix         string   // of all keys; no slash at either end
	User, Password string
	Token          string      // for token authentication
	TLS            *tls.Config // nil: none
}

// Config is what Open needs.
type Config struct {
	Remote Remote
	Name   string       // of the external store, for messages
	By     string       // this host, for entries
	File   string       // where the replica's copy is; empty: nowhere
	Log    *slog.Logger // nil: nothing is logged

	// Prepare sees each transaction before it is appended. Optional.
	Prepare history.PrepareFunc

	// FormatKey is the key that says which release the state belongs to. If CheckFormat returns an error for a new value of it, this
	// host stops before that entry, and writes no more. Both are optional.
	FormatKey   string
	CheckFormat func(value []byte) error

	SnapshotEvery int           // entries; 0: 512
	CallTimeout   time.Duration // of one call to the store; 0: 3 s
	Heartbeat     time.Duration // the longest time between two calls; 0: 3 s
}

// retryPause is the time between two attempts to reach a store that is unavailable.
const retryPause = 500 * time.Millisecond

// Store implements store.Store by replaying a journal of transactions, kept in an external store, into memory.
type Store struct {
	cfg Config
	log *slog.Logger
	mem *memstore.Store // the replica: this host's copy of the state

	ctx     context.Context // ends when the store closes
	cancel  context.CancelFunc
	running sync.WaitGroup
	close   func() error
	due     wait.Wakeup // holds one token when a snapshot should be written
	save    wait.Wakeup // the same for the copy on disk

	asked atomic.Uint64 // counts Sync requests

	// turn is a lock that can be awaited with a context. The holder of its token may call the remote and use the fields
	// below.
	turn    chan struct{}
	synced  uint64    // the last request that a sync has covered
	head    head      // the value of the key that names the journal's last entry and newest snapshot
	version uint64    // of the head; 0 while there is none
	read    bool      // the head has been read since Open
	rival   time.Time // when another host was last seen to have written
	yield   time.Time // this host delays its next write until then, so that other hosts get to write

	mu      sync.Mutex
	journal string             // the ID of the journal that is followed; empty before the first entry
	applied store.Progress     // advanced under mu, together with journal
	away    error              // why the store cannot be used now; nil when the last call went well
	since   time.Time          // when the outage began
	tenure  string             // a random name for Config.Prepare, new after Open and after each outage
	wake    context.CancelFunc // interrupts the wait of the goroutine follow
}

var _ store.Store = (*Store)(nil)

// Open reads the copy on disk and begins to follow the journal. It does not
// wait for the external store. Close ends it, and leaves Remote to its owner.
func Open(cfg Config) *Store {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	if cfg.SnapshotEvery == 0 {
		cfg.SnapshotEvery = 512
	}
	if cfg.CallTimeout == 0 {
		cfg.CallTimeout = 3 * time.Second
	}

	if cfg.Heartbeat == 0 {
		cfg.Heartbeat = 3 * time.Second
	}

	s := &Store{
		cfg: cfg, log: cfg.Log, mem: memstore.New(),
		due: wait.NewWakeup(), save: wait.NewWakeup(),
		turn: make(chan struct{}, 1), wake: func() {}, tenure: newTenure(),
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.close = sync.OnceValue(s.shutdown)
	s.turn <- struct{}{}
	s.loadCopy()
	s.running.Go(s.follow)
	s.running.Go(s.keepSnapshots)
	s.running.Go(s.keepCopy)
	return s
}

// Close stops following, ends every watch and saves the replica. Reading stays
// possible.
func (s *Store) Close() error { return s.close() }

func (s *Store) shutdown() error {
	s.cancel()
	s.running.Wait()
	return errors.Join(s.mem.Close(), s.saveCopy())
}

// Range implements store.Store.
func (s *Store) Range(ctx context.Context, prefix string, fresh bool) ([]store.Pair, store.Revision, error) {
	if fresh {
		if err := s.Sync(ctx); err != nil {
			return nil, 0, fmt.Errorf("read %s: %w", prefix, err)
		}
	}
	return s.mem.Range(ctx, prefix, false)
}

// Watch implements store.Store.
func (s *Store) Watch(ctx context.Context, prefix string) (<-chan []store.Event, error) {
	return s.mem.Watch(ctx, prefix)
}

// Txn implements store.Store.
func (s *Store) Txn(ctx context.Context, t store.Txn) (store.Revision, error) {
	if err := t.Validate(); err != nil {
		return 0, err
	}
	if t.ID == "" {
		t.ID = store.NewID() // makes the retries below harmless
	}
	rev, err := s.txn(ctx, t)
	if err != nil && !errdefs.IsConflict(err) {
		return 0, fmt.Errorf("apply transaction: %w", err)
	}
	return rev, err
}

// txn checks t's conditions against the replica, and appends t to the journal. If the journal has grown meanwhile, txn
// reads the new entries and starts over.
func (s *Store) txn(ctx context.Context, t store.Txn) (store.Revision, error) {
	t, err := s.prepared(ctx, t)
	if err != nil {
		return 0, err
	}

	if err := s.begin(ctx); err != nil {
		return 0, err
	}
	defer s.end()

	// A result without a write is current only if the journal was read after the call began. A write needs no such
	// read, because it succeeds only at the journal's end.
	lost := uint64(0) // the version at which an append failed last
	for fresh, failures := false, 0; ; {
		base := s.version
		rev, done, err := s.mem.Check(t)
		if done { // t's ID is in the journal already
			return rev, nil
		}
		if s.read && err == nil && len(t.Then) > 0 {
			if rev, err = s.append(ctx, t); err == nil {
				return rev, nil
			}
			// Either another host was faster or the outcome is unknown, and reading the journal resolves both. Give up
			// after repeated failures, because the store may be read-only. A conflict counts as a failure only if the
			// head has not moved since the last attempt.
			if !errdefs.IsConflict(err) || base == lost {
				failures++
			}
			lost = base
			if failures > 1 || ctx.Err() != nil {
				return 0, s.unreachable(ctx, err)
			}
		} else if fresh {
			return rev, err
		}

		if err := s.catchUp(ctx); err != nil {
			return 0, err
		}
		fresh = true
	}
}

// begin takes the lock s.turn, which end releases. It fails at once if the store is marked unavailable.
func (s *Store) begin(ctx context.Context) error {
	if err := s.Usable(); err != nil {
		return err
	}

	select {
	case <-s.turn:
	case <-ctx.Done():
		return fmt.Errorf("the cluster store %s did not answer in time: %s: %w",
			s.cfg.Name, context.Cause(ctx).Error(), errdefs.ErrUnavailable)
	case <-s.ctx.Done():
	}

	if err := s.Usable(); err != nil { // it may have failed during the wait
		if s.ctx.Err() == nil { // after Close, the select may have ended without the lock
			s.end()
		}
		return err
	}
	return nil
}

func (s *Store) end() { s.turn <- struct{}{} }

// Sync updates the replica with everything committed before the call.
func (s *Store) Sync(ctx context.Context) error {
	request := s.asked.Add(1)
	if err := s.begin(ctx); err != nil {
		return err
	}
	defer s.end()
	if s.synced >= request {
		return nil // covered by a sync that began after this call
	}
	return s.catchUp(ctx)
}

// Usable returns the error of the last call to the external store, if that failed, or ErrClosed.
func (s *Store) Usable() error {
	if s.ctx.Err() != nil {
		return store.ErrClosed
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.away
}

// AppliedIndex is the number of the last entry that the replica holds.
func (s *Store) AppliedIndex() uint64 { return s.applied.Index() }

// WaitApplied returns when the replica holds entry index.
func (s *Store) WaitApplied(ctx context.Context, index uint64) error {
	return s.applied.Wait(ctx, index, s.ctx.Done())
}
