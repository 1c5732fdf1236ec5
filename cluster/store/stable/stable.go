// Package stable provides a store.Store that outlives its backend.
//
// Joining or leaving a cluster moves a host to another store, and the store's users should not have to know. To a
// watcher the move is an ordinary change: keys that the new backend lacks are deleted, and its own keys are put.
package stable

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/store"
)

// Store is a store.Store whose backend can be replaced.
type Store struct {
	mu       sync.Mutex
	backend  store.Store
	replaced chan struct{} // closed when backend is replaced
	closed   bool

	committed func(ctx context.Context, rev store.Revision)
}

var _ store.Store = (*Store)(nil)

// New returns a Store on top of backend. If committed is not nil, Txn calls it after each successful write, before
// returning.
func New(backend store.Store, committed func(context.Context, store.Revision)) *Store {
	return &Store{backend: backend, committed: committed, replaced: make(chan struct{})}
}

// current returns the backend, a channel that Replace or Close closes, and whether the Store is still open.
func (s *Store) current() (store.Store, <-chan struct{}, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.backend, s.replaced, !s.closed
}

// Replace switches to the next backend. Watchers follow once the previous one is closed.
func (s *Store) Replace(next store.Store) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.backend = next
	close(s.replaced)
	s.replaced = make(chan struct{})
}

// Close declares that no backend follows, so watches end with the current one. It does not close the backend.
func (s *Store) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		s.closed = true
		close(s.replaced)
	}
}

// Range implements store.Store.
func (s *Store) Range(ctx context.Context, prefix string, fresh bool) ([]store.Pair, store.Revision, error) {
	backend, _, _ := s.current()
	pairs, rev, err := backend.Range(ctx, prefix, fresh)
	return pairs, rev, s.mapClosed(err)
}

// Txn implements store.Store.
func (s *Store) Txn(ctx context.Context, t store.Txn) (store.Revision, error) {
	backend, _, _ := s.current()
	rev, err := backend.Txn(ctx, t)
	if err == nil && s.committed != nil && len(t.Then) > 0 {
		s.committed(ctx, rev)
	}
	return rev, s.mapClosed(err)
}

// mapClosed maps "closed" to "unavailable" while the backend is being replaced. As during an election, the caller
// cannot know whether its transaction was committed.
func (s *Store) mapClosed(err error) error {
	if _, _, open := s.current(); open && errors.Is(err, store.ErrClosed) {
		return fmt.Errorf("%s and is being replaced: try again: %w",
			err.Error(), errdefs.ErrUnavailable) // not wrapped: it must not match ErrFailedPrecondition
	}
	return err
}

// Watch implements store.Store.
func (s *Store) Watch(ctx context.Context, prefix string) (<-chan []store.Event, error) {
	backend, replaced, open := s.current()
	if !open {
		return nil, fmt.Errorf("watch %q: the cluster is closed: %w", prefix, errdefs.ErrFailedPrecondition)
	}

	in, err := backend.Watch(ctx, prefix)
	if errors.Is(err, store.ErrClosed) { // the next backend may be long in coming
		in, err = lastState(ctx, backend, prefix)
	}
	if err != nil {
		return nil, err
	}

	out := make(chan []store.Event)
	go s.follow(ctx, prefix, in, replaced, out) // ends with ctx or Close
	return out, nil
}

// lastState returns the watch of a closed backend, which ends after its first batch.
func lastState(ctx context.Context, closed store.Store, prefix string) (<-chan []store.Event, error) {
	pairs, _, err := closed.Range(ctx, prefix, false)
	var first []store.Event
	for _, p := range pairs {
		first = append(first, store.Event{Pair: p})
	}

	in := make(chan []store.Event, 1)
	in <- first
	close(in)
	return in, err
}

// follow copies a watch's batches from in to out, and continues on each new backend. A backend's first batch is its
// whole state, so follow adds deletions for the keys that only the old backend had.
func (s *Store) follow(ctx context.Context, prefix string, in <-chan []store.Event, replaced <-chan struct{}, out chan<- []store.Event) {
	defer close(out)
	known := map[string]bool{} // the keys that exist as far as the consumer knows
	var gone map[string]bool   // keys of the replaced backend; non-nil until the new one's first batch
	begun := false             // the first batch is due even if it is empty
	for {
		var batch []store.Event
		var ok bool
		select {
		case batch, ok = <-in:
		case <-ctx.Done():
			return
		}

		if ok {
			if gone != nil {
				batch = append(vanished(gone, batch), batch...)
				clear(known)
				gone = nil
				if len(batch) == 0 && begun {
					continue // both backends are empty
				}
			}

			track(known, batch)
			select {
			case out <- batch:
				begun = true
			case <-ctx.Done():
				return
			}
			continue
		}

		// The backend has closed. Wait for Replace or Close.
		select {
		case <-replaced:
		case <-ctx.Done():
			return
		}

		var backend store.Store
		var open bool
		if backend, replaced, open = s.current(); !open {
			return
		}

		next, err := backend.Watch(ctx, prefix)
		if err != nil {
			continue // this backend is closed too; wait for the next
		}

		in = next
		if gone == nil {
			gone = maps.Clone(known)
		}
	}
}

// vanished returns deletions for the keys in gone that the new backend's first batch lacks.
func vanished(gone map[string]bool, first []store.Event) []store.Event {
	here := map[string]bool{}
	track(here, first)
	var events []store.Event
	for _, key := range slices.Sorted(maps.Keys(gone)) {
		if !here[key] {
			events = append(events, store.Event{Pair: store.Pair{Key: key}, Deleted: true})
		}
	}
	return events
}

func track(known map[string]bool, batch []store.Event) {
	for _, e := range batch {
		if e.Deleted {
			delete(known, e.Pair.Key)
		} else {
			known[e.Pair.Key] = true
		}
	}
}
