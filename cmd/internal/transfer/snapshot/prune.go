package snapshot

import (
	"context"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer/retention"
	"github.com/minictl/minictl/runtime/diskspace"
	"github.com/minictl/minictl/runtime/mirror"
)

// This file deletes the snapshots that package retention lets go. Only room.go and removeReplacedSnapshots do that too.

// freeShare is the part of its disk that a host does not fill with spare snapshots.
const freeShare = 0.15

// prune deletes the expired snapshots of some volumes, whose repositories must be locked. Then it deletes spare snapshots, the oldest
// first, if that gives the disk the room that it lacks. reason is that of the new snapshot.
func (s *snapshotStore) prune(ctx context.Context, repos []*repository, policy retention.Policy, reason api.CopyReason) error {
	byNeed := s.recordsByNeed(repos, policy, yieldRequest{})
	if reason == api.CopyDefault {
		// The policy is not the user's, who may have asked for more of the other snapshots.
		for need, records := range byNeed {
			byNeed[need] = xslices.Filter(records, isByDefault)
		}
	}
	if err := s.deleteAndSweep(ctx, repos, byNeed[retention.Expired]...); err != nil {
		return err
	}

	size, reclaimable := s.measure(repos)
	if s.missingRoom(size) > reclaimable {
		// Something else fills the disk, and the snapshots would go in vain.
		return nil
	}
	for _, rec := range slices.Backward(byNeed[retention.Spare]) {
		// After a cancellation nothing is swept, so no deletion would make room.
		if ctx.Err() != nil || s.missingRoom(size) <= 0 {
			break
		}
		s.log.Warn("removing an older copy to make room", "copy", rec.ID, "taken", rec.Time)
		if err := s.deleteAndSweep(ctx, repos, rec); err != nil {
			return err
		}
	}
	return nil
}

// recordsByNeed gives each snapshot in repos the greatest need among its volumes. A volume outside repos is not judged, and counts as needed.
// The snapshots on other hosts count too, and an abandoned volume needs none.
func (s *snapshotStore) recordsByNeed(repos []*repository, policy retention.Policy, known yieldRequest) map[retention.Need][]*record {
	s.mu.Lock()
	defer s.mu.Unlock()

	names := map[string]bool{}
	for _, repo := range repos {
		names[repo.volumeName] = true
	}
	records := xslices.Filter(s.records, func(rec *record) bool {
		return slices.ContainsFunc(rec.Volumes, func(vol storedVolume) bool { return names[shortName(vol.Name)] })
	})

	snapshots := map[mirror.Repository][]object.Snapshot{}
	for _, rec := range records {
		for _, vol := range rec.Volumes {
			path := s.repositoryOf(vol.Volume)
			snapshots[path] = append(snapshots[path], rec.describe(vol))
		}
	}
	for _, snap := range known.Elsewhere {
		path := s.repositoryOfSnapshot(snap)
		snapshots[path] = append(snapshots[path], snap)
	}
	for _, snap := range known.Abandoned {
		delete(snapshots, s.repositoryOfSnapshot(snap))
	}
	decisions := map[mirror.Repository]retention.Decision{}
	for _, repo := range repos {
		decisions[repo.Repository] = retention.Decide(snapshots[repo.Repository], policy)
	}

	byNeed := map[retention.Need][]*record{}
	for _, rec := range records {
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

// measure returns the size of the newest versions in some repositories, and the disk space that all others take.
func (s *snapshotStore) measure(repos []*repository) (newest, others int64) {
	var allocated int64
	for _, repo := range repos {
		newest += s.newestSize(repo)
		files, _ := os.ReadDir(string(repo.Repository)) // it is missing before the first snapshot
		for _, file := range files {
			var st unix.Stat_t
			if unix.Stat(filepath.Join(string(repo.Repository), file.Name()), &st) == nil {
				allocated += st.Blocks * 512
			}
		}
	}
	return newest, allocated - newest
}

func (s *snapshotStore) newestSize(repo *repository) int64 {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, rec := range s.records {
		for i := range rec.Volumes {
			if s.isIn(repo, &rec.Volumes[i]) {
				return rec.Volumes[i].Size
			}
		}
	}
	return 0
}

// missingRoom returns how many more bytes should be free, given the size of a restore.
func (s *snapshotStore) missingRoom(size int64) int64 {
	available, total, err := diskspace.Available(s.disk)
	if err != nil {
		return 0
	}
	return max(size, int64(freeShare*float64(total))) - available
}

func (s *snapshotStore) deleteAndSweep(ctx context.Context, repos []*repository, records ...*record) error {
	if len(records) == 0 {
		return nil
	}

	s.mu.Lock()
	// A user may have removed some meanwhile.
	err := s.deleteRecords(xslices.Filter(s.records, func(rec *record) bool { return slices.Contains(records, rec) }))
	s.mu.Unlock()

	s.notify(records[0].Volumes)
	for _, repo := range repos {
		s.sweepLocked(ctx, repo)
	}
	return err
}
