package journal

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/runtime/wait"
)

// The journal is a numbered log of transactions in an external store, such as etcd. Its head is the key that names the
// last entry and the newest snapshot. Each host replays the journal into its replica, a copy in memory. The channel
// s.turn is a lock: receiving from it takes the lock, and s.end releases it.

// A writer backs off under contention. It learns the new head first and would otherwise win every race.
const (
	contentionWindow = 250 * time.Millisecond // how long another host's write counts as recent
	maxYield         = 50 * time.Millisecond
)

// follow keeps the replica and the store's availability up to date.
func (s *Store) follow() {
	for s.ctx.Err() == nil {
		if err := s.poll(); err != nil {
			wait.Sleep(s.ctx, retryPause)
			continue
		}
		s.await()
	}
}

// poll is like Sync, but tries even if the store is marked unavailable.
func (s *Store) poll() error {
	select {
	case <-s.turn:
	case <-s.ctx.Done():
		return s.ctx.Err()
	}
	defer s.end()
	return s.catchUp(s.ctx)
}

// await returns when there may be something to read, or after a heartbeat.
func (s *Store) await() {
	ctx, cancel := context.WithTimeout(s.ctx, s.cfg.Heartbeat)
	defer cancel()

	s.mu.Lock()
	s.wake = cancel
	s.mu.Unlock()

	select {
	case <-s.turn:
	case <-s.ctx.Done():
		return
	}

	version := s.version
	s.end()
	if err := s.cfg.Remote.Wait(ctx, keyHead, version); err != nil && ctx.Err() == nil {
		wait.Sleep(s.ctx, retryPause) // the next poll reports the error
	}
}

// errMoved means that a newer snapshot has replaced the keys that head referred to.
var errMoved = errors.New("the journal moved on while it was read")

// catchUp reads the journal to its end. The caller holds the lock s.turn.
func (s *Store) catchUp(ctx context.Context) error {
	var incomplete uint64 // version of the last head that referred to a missing key
	for {
		covers := s.asked.Load() // this read satisfies the Sync calls made so far
		h, version, err := s.readHead(ctx)
		if err == nil {
			err = s.readUpTo(ctx, h, version)
		}

		if errors.Is(err, errMoved) && ctx.Err() == nil {
			if version != incomplete {
				incomplete = version
				continue
			}
			// Compaction changes the head before it deletes a key, so it is not the cause.
			err = fmt.Errorf("keys of the journal are missing: restore the store's content: %w", errdefs.ErrDataLoss)
		}
		if err != nil {
			return s.unreachable(ctx, err)
		}
		s.synced = covers
		s.reached()
		return nil
	}
}

// readUpTo brings the replica to the state that h describes.
func (s *Store) readUpTo(ctx context.Context, h head, version uint64) error {
	if err := s.follows(h, version); err != nil {
		return err
	}

	if err := s.checkLast(ctx, h, version); err != nil {
		return err
	}

	if s.AppliedIndex() < h.oldest() { // a snapshot has replaced the next entries
		if err := s.readSnapshot(ctx, h); err != nil {
			return err
		}
	}

	for index := s.AppliedIndex() + 1; index <= h.Index; index++ {
		e, err := s.readEntry(ctx, index)
		if err != nil {
			return err
		}
		if err := s.checkFormat(s.formatWrittenBy(*e.Txn)); err != nil {
			return err
		}
		if e.By != s.cfg.By {
			s.rival = time.Now()
		}
		if _, err := s.apply(h.Journal, index, *e.Txn); err != nil {
			return err
		}
	}

	s.head, s.version, s.read = h, version, true
	return nil
}

func (s *Store) readHead(ctx context.Context) (h head, version uint64, err error) {
	b, version, err := s.get(ctx, keyHead)
	if err != nil || version == 0 {
		return h, 0, err
	}
	h, err = decodeHead(b)
	return h, version, err
}

// follows returns an error unless the journal continues the replica's history.
func (s *Store) follows(h head, version uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	const cure = "bring its content back, or begin anew: minictl cluster leave --force on every host, and restart their daemons"
	switch {
	case s.journal == "": // the replica is empty, so any journal continues it
		return nil
	case version == 0:
		return SetBackError{fmt.Sprintf("%s has lost this cluster's log entries: nothing is there, and this host knows %d of them",
			s.cfg.Name, s.applied.Index())}
	case h.Journal != s.journal:
		return fmt.Errorf("%s holds another cluster's log than this host's: %s: %w", s.cfg.Name, cure, errdefs.ErrFailedPrecondition)
	case h.Index < s.applied.Index():
		return SetBackError{fmt.Sprintf("%s was set back: it ends at entry %d, and this host knows %d", s.cfg.Name, h.Index, s.applied.Index())}
	}
	return nil
}

func (s *Store) get(ctx context.Context, key string) ([]byte, uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.CallTimeout)
	defer cancel()
	return s.cfg.Remote.Get(ctx, key)
}

// readEntry reads an entry and, if it has any, its parts.
func (s *Store) readEntry(ctx context.Context, index uint64) (entry, error) {
	b, version, err := s.get(ctx, entryKey(index))
	if err != nil {
		return entry{}, err
	}
	if version == 0 {
		return entry{}, errMoved
	}

	e, err := decodeEntry(b)
	if err != nil || e.Txn != nil {
		return e, err
	}

	if b, err = s.readParts(ctx, prefixLog, index, e.Name, e.Parts); err != nil {
		return entry{}, err
	}

	t, err := decodeTxn(b)
	e.Txn = &t
	return e, err
}

func (s *Store) readParts(ctx context.Context, prefix string, index uint64, name string, parts int) ([]byte, error) {
	var all bytes.Buffer
	for i := range parts {
		b, version, err := s.get(ctx, partKey(prefix, index, name, i))
		if err != nil {
			return nil, err
		}
		if version == 0 {
			return nil, errMoved
		}
		all.Write(b)
	}
	return all.Bytes(), nil
}

// apply takes an entry into the replica.
func (s *Store) apply(journal string, index uint64, t store.Txn) (store.Revision, error) {
	// The writer checked the conditions at this position.
	rev, err := s.mem.Apply(store.Revision(index), store.Txn{ID: t.ID, Then: t.Then})
	if err != nil {
		return 0, err
	}
	s.advance(journal, index)
	return rev, nil
}

func (s *Store) advance(journal string, index uint64) {
	s.mu.Lock()
	s.journal = journal
	s.applied.Advance(index)
	s.mu.Unlock()
	s.save.Send() // have the replica saved to disk
}

// append writes the entry after the replica's last one. It returns ErrConflict if the journal has grown. The caller has
// the turn.
func (s *Store) append(ctx context.Context, t store.Txn) (store.Revision, error) {
	if delay := time.Until(s.yield); delay > 0 {
		wait.Sleep(s.ctx, delay)
	}

	next := s.head
	if next.Index == 0 {
		next = head{Format: versionOpen, Journal: store.NewID()}
	}

	if s.formatWrittenBy(t) != nil {
		next.Format = versionGuarded
	}

	next.Index++
	value, err := s.encodeEntry(ctx, next, t)
	if err != nil {
		return 0, err
	}

	began := time.Now()
	version, err := s.swap(ctx, s.version, next, KV{entryKey(next.Index), value})
	if err != nil {
		return 0, err
	}

	s.head, s.version = next, version
	// If another host has written lately, delay the next append by one to three times the duration of this one.
	if now := time.Now(); now.Sub(s.rival) < contentionWindow {
		s.yield = now.Add(min(maxYield, time.Duration((1+2*rand.Float64())*float64(now.Sub(began)))))
	}
	if next.Index-next.oldest() >= uint64(s.cfg.SnapshotEvery) {
		s.due.Send() // have a snapshot written
	}
	return s.apply(next.Journal, next.Index, t)
}

// encodeEntry returns the value of h's last entry. It first writes a large transaction as parts under a unique name. If the entry
// is never committed, the next snapshot deletes them.
func (s *Store) encodeEntry(ctx context.Context, h head, t store.Txn) ([]byte, error) {
	e := entry{Format: h.Format, By: s.cfg.By, Txn: &store.Txn{ID: t.ID, Then: t.Then}}
	value, err := json.Marshal(e)
	if err != nil || len(value) <= partSize {
		return value, err
	}
	body, err := json.Marshal(e.Txn)
	if err != nil {
		return nil, err
	}
	e.Txn, e.Name = nil, store.NewID()
	if e.Parts, err = s.writeParts(ctx, prefixLog, h.Index, e.Name, body); err != nil {
		return nil, err
	}
	return json.Marshal(e)
}

func (s *Store) writeParts(ctx context.Context, prefix string, index uint64, name string, body []byte) (int, error) {
	parts := cut(body)
	for i, part := range parts {
		call, cancel := context.WithTimeout(ctx, s.cfg.CallTimeout)
		err := s.cfg.Remote.Put(call, KV{partKey(prefix, index, name, i), part})
		cancel()
		if err != nil {
			return 0, err
		}
	}
	return len(parts), nil
}

func (s *Store) swap(ctx context.Context, version uint64, h head, e KV) (uint64, error) {
	value, err := json.Marshal(h)
	if err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.CallTimeout)
	defer cancel()
	return s.cfg.Remote.Swap(ctx, version, KV{keyHead, value}, e)
}

// unreachable classifies a failed call and marks the store unavailable, unless the caller's ctx has ended.
func (s *Store) unreachable(ctx context.Context, err error) error {
	switch {
	case s.ctx.Err() != nil:
		return s.Usable()
	case errdefs.IsFailedPrecondition(err): // reachable, but with a different history
	case errdefs.IsDataLoss(err), errdefs.IsNotImplemented(err):
		err = fmt.Errorf("the cluster store %s: %w (%w)", s.cfg.Name, err, errdefs.ErrFailedPrecondition)
	case errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil:
		err = fmt.Errorf("the cluster store %s does not answer: nothing came within %v: %w",
			s.cfg.Name, s.cfg.CallTimeout, errdefs.ErrUnavailable)
	default: // keep the cause's text but not its class
		err = fmt.Errorf("the cluster store %s does not answer: %s: %w", s.cfg.Name, err.Error(), errdefs.ErrUnavailable)
	}

	if ctx.Err() != nil {
		return err
	}

	s.mu.Lock()
	first := s.away == nil
	s.away = err
	if first {
		// The store may be restored from a backup during the outage. With a new tenure, the next write adds a random
		// marker by which hosts can detect that; see package history.
		s.since, s.tenure = time.Now(), newTenure()
	}

	wake := s.wake
	s.mu.Unlock()

	if first {
		s.log.Warn("the cluster store cannot be used; containers keep running, writes wait", "store", s.cfg.Name, "err", err)
	}

	wake() // interrupt await, so that follow polls until the store is back
	return err
}

// reached marks the store as available again.
func (s *Store) reached() {
	s.mu.Lock()
	was, since := s.away, s.since
	s.away = nil
	s.mu.Unlock()
	if was != nil {
		s.log.Info("the cluster store answers again", "store", s.cfg.Name, "after", time.Since(since).Round(time.Millisecond))
	}
}
