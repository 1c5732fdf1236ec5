package snapshot

import (
	"context"
	"slices"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer/retention"
	"github.com/minictl/minictl/runtime/diskspace"
	"github.com/minictl/minictl/runtime/mirror"
)

// This file deletes the snapshots that package retention lets go. Nothing else deletes a snapshot unasked.

// freeShare is the part of its disk that a host does not fill with spare snapshots.
const freeShare = 0.15

// prune deletes the expired snapshots of some volumes, whose repositories must be locked. Then it deletes spare snapshots, the oldest
// first, while the disk lacks the room to restore size bytes.
func (s *snapshotStore) prune(ctx context.Context, repos []*repository, keep int, size int64) error {
	byNeed := s.recordsByNeed(repos, keep)
	if err := s.deleteAndSweep(ctx, repos, byNeed[retention.Expired]...); err != nil {
		return err
	}

	for _, rec := range slices.Backward(byNeed[retention.Spare]) {
		// After a cancellation nothing is swept, so no deletion would make room.
		if ctx.Err() != nil || !s.isShortOfRoom(size) {
			break
		}
		if err := s.deleteAndSweep(ctx, repos, rec); err != nil {
			return err
		}
	}
	return nil
}

// recordsByNeed gives each snapshot the greatest need among its volumes. A volume outside repos is not judged, and counts as needed.
func (s *snapshotStore) recordsByNeed(repos []*repository, keep int) map[retention.Need][]*record {
	s.mu.Lock()
	defer s.mu.Unlock()

	snapshots := map[mirror.Repository][]object.Snapshot{}
	for _, rec := range s.records {
		for _, vol := range rec.Volumes {
			path := s.repositoryOf(vol.Volume)
			snapshots[path] = append(snapshots[path], rec.describe(vol))
		}
	}
	decisions := map[mirror.Repository]retention.Decision{}
	for _, repo := range repos {
		decisions[repo.Repository] = retention.Decide(snapshots[repo.Repository], keep)
	}

	byNeed := map[retention.Need][]*record{}
	for _, rec := range s.records {
		need := retention.Expired
		for _, vol := range rec.Volumes {
			decision, isJudged := decisions[s.repositoryOf(vol.Volume)]
			if !isJudged {
				need = retention.Needed
			}
			need = max(need, decision.Need[rec.ID])
		}
		byNeed[need] = append(byNeed[need], rec)
	}
	return byNeed
}

func (s *snapshotStore) isShortOfRoom(size int64) bool {
	available, total, err := diskspace.Available(s.disk)
	return err == nil && available < max(size, int64(freeShare*float64(total)))
}

func (s *snapshotStore) deleteAndSweep(ctx context.Context, repos []*repository, records ...*record) error {
	if len(records) == 0 {
		return nil
	}

	s.mu.Lock()
	// A user may have removed some meanwhile.
	err := s.deleteRecords(filter(s.records, func(rec *record) bool { return slices.Contains(records, rec) }))
	s.mu.Unlock()

	s.notify(records[0].Volumes)
	for _, repo := range repos {
		s.sweepLocked(ctx, repo)
	}
	return err
}
