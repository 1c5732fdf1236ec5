package history

import (
	"fmt"
	"slices"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/transfer/backup/restic"
)

// abandonedAfter is how much older than the newest backup an unfinished backup's snapshots must be to expire. Until
// then, a partitioned manager may still be writing that backup.
const abandonedAfter = 24 * time.Hour

// Expired returns the IDs of ownCluster's snapshots that the retention policy no longer keeps. It ignores the current
// time, so neither a wrong clock nor a long outage expires anything.
func Expired(snapshots []restic.Snapshot, ownCluster string, keep api.BackupKeep) []string {
	snapshots = snapshotsOfCluster(snapshots, ownCluster)
	own := List(snapshots, ownCluster)
	if keep.All || len(own) == 0 {
		return nil
	}

	// Count the complete backups separately too, so that a series of partial backups cannot expire them.
	whole := xslices.Filter(own, func(b Backup) bool { return !b.Partial })
	kept := slices.Concat(keptByCount(own, keep), keptByCount(whole, keep), lastOfEachVolume(own))

	var expired []string
	for _, b := range own {
		if !slices.Contains(kept, b.ID) {
			expired = append(expired, b.ID)
		}
	}
	return Removable(snapshots, append(expired, abandoned(snapshots, own[0].Time)...))
}

// abandoned returns the IDs of the backups that have no manifest, and are too old to get one. A backup with a manifest was finished. If
// it has lost a file since, its other files may still be needed.
func abandoned(snapshots []restic.Snapshot, newest time.Time) (ids []string) {
	mayFinish := map[string]bool{}
	for _, snap := range snapshots {
		id := backupOf(snap)
		mayFinish[id] = mayFinish[id] || isManifest(snap) || newest.Sub(snap.Time) <= abandonedAfter
	}
	for id, isLive := range mayFinish {
		if !isLive {
			ids = append(ids, id)
		}
	}
	return ids
}

func keptByCount(all []Backup, keep api.BackupKeep) []string {
	return slices.Concat(
		lastOfEachPeriod(all, max(keep.Last, 1), func(b Backup) string { return b.ID }),
		lastOfEachPeriod(all, keep.Daily, func(b Backup) string { return b.Time.Format(time.DateOnly) }),
		lastOfEachPeriod(all, keep.Weekly, func(b Backup) string { return fmt.Sprint(b.Time.ISOWeek()) }),
		lastOfEachPeriod(all, keep.Monthly, func(b Backup) string { return b.Time.Format("2006-01") }),
	)
}

// lastOfEachPeriod returns the ID of the newest backup in each of the last count periods that have a backup. all is
// sorted newest first.
func lastOfEachPeriod(all []Backup, count int, periodOf func(Backup) string) (ids []string) {
	var previous string
	for _, b := range all {
		if period := periodOf(b); period != previous && len(ids) < count {
			ids = append(ids, b.ID)
			previous = period
		}
	}
	return ids
}

// lastOfEachVolume returns the ID of the newest backup of each volume. Keeping these backups preserves the data of a
// volume that was lost, or was replaced by an empty one.
func lastOfEachVolume(all []Backup) (ids []string) {
	seen := map[string]bool{}
	for _, b := range all {
		for _, lineage := range b.lineages {
			if !seen[lineage] {
				seen[lineage] = true
				ids = append(ids, b.ID)
			}
		}
	}
	return ids
}
