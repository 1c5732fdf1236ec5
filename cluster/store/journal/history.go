package journal

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/history"
	"github.com/minictl/minictl/cluster/store/memstore"
)

// The journal is a numbered log of transactions in an external store, such as etcd. The replica is this host's copy of
// the resulting state. This file detects and repairs a journal that was set back, as by restoring a backup.

// SetBackError means that the external store lacks entries which this host has applied, as after a restore. Like any outage, it
// also matches errdefs.ErrUnavailable.
type SetBackError struct{ text string }

// Error says what was found, and what to type.
func (e SetBackError) Error() string {
	return e.text + ": bring its content back, or run `minictl cluster recover` on the manager whose copy is to replace it"
}

// Unwrap returns the error's classes.
func (SetBackError) Unwrap() []error {
	return []error{errdefs.ErrFailedPrecondition, errdefs.ErrUnavailable}
}

func (s *Store) errRewritten() error {
	return SetBackError{s.cfg.Name + " was set back, and has other entries now than this host has applied"}
}

// History returns how the replica has come to its state.
func (s *Store) History() history.History { return history.Of(s.mem) }

// prepared passes a transaction through Config.Prepare. The tenure is a random name for this host's current period as a
// writer. It changes with each outage, during which the store may be restored.
func (s *Store) prepared(ctx context.Context, t store.Txn) (store.Txn, error) {
	if s.cfg.Prepare == nil || s.ctx.Err() != nil { // a closed store refuses it without a wait
		return t, nil
	}

	s.mu.Lock()
	tenure := s.tenure
	s.mu.Unlock()
	return s.cfg.Prepare(ctx, t, s.History(), tenure)
}

func newTenure() string { return store.NewID()[:12] }

// checkLast returns an error unless the replica's last entry is the journal's too. A journal that was set back may have grown
// to any length since. The caller holds the lock s.turn.
func (s *Store) checkLast(ctx context.Context, h head, version uint64) error {
	index := s.AppliedIndex()
	// An unchanged version of the head proves an unchanged journal only if there was no outage since the last read.
	unbroken := s.read && s.Usable() == nil
	switch {
	case index == 0, unbroken && version == s.version, index < h.oldest(): // readSnapshot checks the last case
		return nil
	case index == h.oldest(): // the snapshot has replaced that entry; fetchSnapshot compares it with the replica
		_, err := s.fetchSnapshot(ctx, h)
		return err
	}

	e, err := s.readEntry(ctx, index)
	if err != nil {
		return err
	}
	if _, applied, _ := s.mem.Check(store.Txn{ID: e.Txn.ID}); !applied {
		return s.errRewritten()
	}
	return nil
}

// continues returns an error unless a snapshot descends from the replica.
func (s *Store) continues(i image) error {
	theirs := memstore.New()
	if err := theirs.Restore(i.State); err != nil {
		return err
	}

	h, own := history.Of(theirs), s.History().Position()
	if own.Rev > h.Rev || h.Contradicts(own) {
		return s.errRewritten()
	}
	return nil
}

// leap is how many entry indexes Replace skips, so that the journal ends beyond the replica of every host.
const leap = 1 << 24

// Replace makes this host's replica the content of the external store. Every other host then takes that state, whatever it had.
func (s *Store) Replace(ctx context.Context) error {
	select {
	case <-s.turn:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer s.end()

	h, version, err := s.readHead(ctx)
	if err != nil {
		return s.unreachable(ctx, err)
	}

	i := s.image()
	if i.Journal == "" || version != 0 && h.Journal != i.Journal {
		return fmt.Errorf("%s holds another cluster's log than this host's: %w", s.cfg.Name, errdefs.ErrFailedPrecondition)
	}

	// Build a snapshot of the replica plus the transaction from Choose, which makes the other hosts accept the snapshot
	// even if their own state has diverged.
	i.Index = max(i.Index, h.Index) + leap
	next := memstore.New()
	restored := next.Restore(i.State)
	_, applied := next.Apply(store.Revision(i.Index), s.History().Choose())
	i.State = next.Snapshot()

	body, err := json.Marshal(i)
	if err := errors.Join(restored, applied, err); err != nil {
		return err
	}

	ref := snapshotRef{Index: i.Index, Name: store.NewID()}
	if ref.Parts, err = s.writeParts(ctx, prefixSnapshot, ref.Index, ref.Name, body); err != nil {
		return s.unreachable(ctx, err)
	}
	if _, err := s.swap(ctx, version, head{Format: i.Format, Journal: i.Journal, Index: i.Index, Snapshot: &ref}, KV{}); err != nil {
		return s.unreachable(ctx, err)
	}

	_ = s.tidy(ctx, ref) // deletes the old entries; if that fails, the next snapshot deletes them
	return s.catchUp(ctx)
}
