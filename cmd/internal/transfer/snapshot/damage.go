package snapshot

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/api/untrusted"
)

// Snapshots share blocks, so one bad block can damage many. The next snapshot repairs the block if the volume still has it. The
// snapshots that stay damaged are marked in their records.

// maxDamagedFiles is how many damaged files of a volume a record names.
const maxDamagedFiles = 5

// verify reads one volume of a snapshot, and records whether it is damaged. The snapshot must be pinned, or its repository locked.
func (s *snapshotStore) verify(ctx context.Context, rec *record, vol storedVolume) (damaged map[string]bool) {
	damaged, err := s.repositoryOf(vol.Volume).Verify(ctx, vol.Version)
	if errdefs.IsDataLoss(err) {
		damaged = map[string]bool{".": true}
	} else if err != nil {
		return nil
	}

	var files []string
	for _, file := range untrusted.First(slices.Sorted(maps.Keys(damaged)), maxDamagedFiles) {
		files = append(files, untrusted.Line(file))
	}
	if err := s.setDamaged(rec, vol.Name, files); err != nil {
		s.log.Error("mark a damaged copy", "copy", rec.ID, "err", err)
	}
	s.onChange(vol.Name)
	return damaged
}

func (s *snapshotStore) setDamaged(rec *record, name string, files []string) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	isDeleted := !slices.Contains(s.records, rec)
	if isDeleted || slices.Equal(rec.Damaged[name], files) {
		return nil
	}
	if rec.Damaged == nil {
		rec.Damaged = map[string][]string{}
	}
	rec.Damaged[name] = files
	if len(files) == 0 {
		delete(rec.Damaged, name)
	}
	return s.writeRecord(rec)
}

// verifyAll verifies all snapshots in a locked repository.
func (s *snapshotStore) verifyAll(ctx context.Context, repo *repository) {
	s.mu.Lock()
	records := slices.Clone(s.records)
	s.mu.Unlock()

	for _, rec := range records {
		for _, vol := range rec.Volumes {
			if s.isIn(repo, &vol) {
				s.verify(ctx, rec, vol)
			}
		}
	}
}

// noteReadError marks a pinned snapshot if a read has failed for damage, and returns the error for the user.
func (s *snapshotStore) noteReadError(ctx context.Context, rec *record, vol storedVolume, err error) error {
	if !errdefs.IsDataLoss(err) {
		return err
	}

	s.repositoryAt(s.repositoryOf(vol.Volume)).isSuspect.Store(true)
	s.verify(ctx, rec, vol)
	return fmt.Errorf("%w; %s", err, damageAdvice(vol.Name, rec.ID))
}

func damageAdvice(name, id string) string {
	return fmt.Sprintf("choose another copy with --at, or get its other files with minictl volume export --copy --force --at %.12s %s", id, name)
}
