package journal

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/runtime/atomicfile"
	"github.com/minictl/minictl/runtime/wait"
)

// The replica, this host's state in memory, is saved in two places. A snapshot goes to the external store, where it
// replaces the journal's older entries; the key "head" names the newest one. The copy is a file on this host's disk,
// which lets the host restart while the external store is down.

// saveAfter is how far the copy on disk may be behind: after a crash the rest
// is read from the journal.
const saveAfter = time.Second

// image captures the replica. Unless the caller holds the lock s.turn (see begin and end), the state may be one entry
// ahead of the index. That is harmless, because the entry's ID keeps it from being applied twice.
func (s *Store) image() image {
	s.mu.Lock()
	defer s.mu.Unlock()

	i := image{Format: versionOpen, Journal: s.journal, Index: s.applied.Index(), State: s.mem.Snapshot()}
	if s.formatIn(i.State) != nil {
		i.Format = versionGuarded
	}
	return i
}

// adopt replaces the replica with an image.
func (s *Store) adopt(i image) error {
	if err := s.mem.Restore(i.State); err != nil {
		return err
	}
	s.advance(i.Journal, i.Index)
	return nil
}

// readSnapshot brings a replica that is behind the oldest entry to the snapshot.
func (s *Store) readSnapshot(ctx context.Context, h head) error {
	i, err := s.fetchSnapshot(ctx, h)
	if err != nil {
		return err
	}
	if err := s.checkFormat(s.formatIn(i.State)); err != nil {
		return err
	}
	return s.adopt(i)
}

// fetchSnapshot returns the snapshot that h names, if it descends from the replica.
func (s *Store) fetchSnapshot(ctx context.Context, h head) (image, error) {
	b, err := s.readParts(ctx, prefixSnapshot, h.Snapshot.Index, h.Snapshot.Name, h.Snapshot.Parts)
	if err != nil {
		return image{}, err
	}

	i, err := decodeImage(b)
	if err == nil && (i.Index != h.Snapshot.Index || i.Journal != h.Journal) {
		err = fmt.Errorf("read the journal's snapshot: it is of another state: %w", errdefs.ErrDataLoss)
	}
	if err != nil {
		return image{}, err
	}
	return i, s.continues(i)
}

// keepSnapshots writes a snapshot whenever an entry that this host appends makes one due.
func (s *Store) keepSnapshots() {
	for {
		select {
		case <-s.due:
		case <-s.ctx.Done():
			return
		}
		if err := s.snapshot(s.ctx); err != nil && !errors.Is(err, errMoved) && s.ctx.Err() == nil {
			s.log.Warn("cannot compact the journal yet", "store", s.cfg.Name, "err", err)
		}
	}
}

// snapshot writes the current state, points the head to it, and deletes the older entries and snapshots.
func (s *Store) snapshot(ctx context.Context) error {
	if err := s.begin(ctx); err != nil {
		return err
	}

	i, oldest := s.image(), s.head.oldest()
	s.end()
	if i.Index-oldest < uint64(s.cfg.SnapshotEvery) {
		return nil // another host was faster
	}

	body, err := json.Marshal(i)
	if err != nil {
		return err
	}

	ref := snapshotRef{Index: i.Index, Name: store.NewID()}
	if ref.Parts, err = s.writeParts(ctx, prefixSnapshot, ref.Index, ref.Name, body); err != nil {
		return err
	}

	if err := s.pointTo(ctx, ref); err != nil {
		return err
	}
	return s.tidy(ctx, ref)
}

// pointTo updates the head to name the snapshot. It returns errMoved if the head names another that is at least as new.
func (s *Store) pointTo(ctx context.Context, ref snapshotRef) error {
	if err := s.begin(ctx); err != nil {
		return err
	}
	defer s.end()

	for {
		switch {
		case s.head.Snapshot != nil && s.head.Snapshot.Name == ref.Name:
			return nil // an earlier swap took effect, but its answer got lost
		case s.head.oldest() >= ref.Index:
			return errMoved
		}

		next := s.head
		next.Snapshot = &ref
		version, err := s.swap(ctx, s.version, next, KV{})
		if err == nil {
			s.head, s.version = next, version
			return nil
		}
		if !errdefs.IsConflict(err) {
			return err
		}

		if err := s.catchUp(ctx); err != nil {
			return err
		}
	}
}

// tidy deletes the entries and snapshots that ref replaces, and what crashes
// have left of them.
func (s *Store) tidy(ctx context.Context, ref snapshotRef) error {
	for _, prefix := range []string{prefixLog, prefixSnapshot} {
		call, cancel := context.WithTimeout(ctx, s.cfg.CallTimeout)
		keys, err := s.cfg.Remote.Keys(call, prefix)
		cancel()
		if err != nil {
			return err
		}

		var old []string
		for _, key := range keys {
			n, ok := numberOf(key)
			mine := prefix == prefixSnapshot && slices.ContainsFunc(partsOf(ref), func(k string) bool { return k == key })
			if ok && n <= ref.Index && !mine {
				old = append(old, key)
			}
		}

		for batch := range slices.Chunk(old, 64) { // Consul's limit for one transaction
			call, cancel := context.WithTimeout(ctx, s.cfg.CallTimeout)
			err := s.cfg.Remote.Delete(call, batch...)
			cancel()
			if err != nil {
				return err
			}
		}
	}
	return nil
}

func partsOf(ref snapshotRef) []string {
	var keys []string
	for i := range ref.Parts {
		keys = append(keys, partKey(prefixSnapshot, ref.Index, ref.Name, i))
	}
	return keys
}

// keepCopy writes the replica to the disk, some time after it has changed.
func (s *Store) keepCopy() {
	for {
		select {
		case <-s.save:
		case <-s.ctx.Done():
			return
		}
		wait.Sleep(s.ctx, saveAfter)
		if s.ctx.Err() != nil {
			return // Close saves
		}
		if err := s.saveCopy(); err != nil {
			s.log.Warn("cannot keep a copy of the cluster store", "err", err)
		}
	}
}

func (s *Store) saveCopy() error {
	if s.cfg.File == "" {
		return nil
	}
	i := s.image()
	if i.Index == 0 {
		return nil
	}
	b, err := json.Marshal(i)
	if err != nil {
		return fmt.Errorf("encode replica: %w", err)
	}
	return atomicfile.Write(s.cfg.File, b)
}

// ReadCopy returns the pairs in a host's copy on disk; see Config.File.
func ReadCopy(file string) ([]store.Pair, error) {
	b, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	i, err := decodeImage(b)
	return i.State.Pairs, err
}

// loadCopy restores the replica from disk. An unreadable copy is ignored, because the journal has everything.
func (s *Store) loadCopy() {
	if s.cfg.File == "" {
		return
	}

	b, err := os.ReadFile(s.cfg.File)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}

	var i image
	if err == nil {
		if i, err = decodeImage(b); err == nil {
			err = s.adopt(i)
		}
	}
	if err != nil {
		s.log.Warn("the copy of the cluster store cannot be read; it is fetched again", "file", s.cfg.File, "err", err)
	}
}
