package snapshot

import (
	"context"
	"errors"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/cmd/internal/transfer"
)

// This file takes the snapshots for an off-site backup, so that the backup is as recent as its date says.
//
// Users know a snapshot as a copy. Its backup host is the host of the cluster that stores it. An instance is a volume
// on one particular host, and a lineage identifies a volume through all its moves and restores. A snapshot is trusted
// if the host that reports it can be believed, since a worker may lie.

// maxProjectFilesSize limits the project files (relative mounts) that a backup copies for a replica by default, when
// the user has not asked for copies.
const maxProjectFilesSize = 64 << 20

var errTooLarge = errors.New("it has grown beyond 64 MiB: give its mount x-copies, or remove its copies to leave it out")

// refreshResult has the ID of a volume's new snapshot, or the reason why the snapshot failed.
type refreshResult struct{ id, failure string }

// refreshSnapshots takes a new snapshot of each volume that belongs in a backup.
func (c *Coordinator) refreshSnapshots(ctx context.Context) (map[lineage]refreshResult, error) {
	v, err := c.loadView(ctx, store.ReadFromLeader)
	if err != nil {
		return nil, err
	}

	// The scheduled volumes come first, because their snapshots may include other volumes.
	scheduled := xslices.Filter(v.instances(), func(inst instance) bool { return v.scheduleOf(inst) != nil })
	results := map[lineage]refreshResult{}
	for _, inst := range append(scheduled, xslices.Filter(v.instances(), v.isBackedUpUnscheduled)...) {
		if _, isDone := results[inst.lineage()]; isDone {
			continue
		}

		job := v.planRefresh(inst)
		taken, _, err := c.runWithFallback(ctx, v, job)
		if errors.Is(err, errTooLarge) && len(job.names) > 1 {
			// Retry with this volume alone. It may be a small ./app.conf beside a large ./data.
			job.names = job.names[:1]
			taken, _, err = c.runWithFallback(ctx, v, job)
		}

		switch {
		case errors.Is(err, errTooLarge) && len(v.trustedSnapshotsOf(inst.lineage())) == 0:
			// The volume has neither a schedule nor a copy, so nobody expects it in the backup.
		case err != nil:
			for _, name := range job.names {
				results[instanceOn(inst.node, name).lineage()] = refreshResult{failure: apierror.Sentence(err)}
			}
		default:
			for _, name := range taken.names {
				results[instanceOn(inst.node, name).lineage()] = refreshResult{id: taken.id}
			}
		}
	}
	return results, ctx.Err()
}

// isBackedUpUnscheduled reports whether a volume belongs in backups even without a schedule: it has a copy, or a project's files.
func (v *view) isBackedUpUnscheduled(inst instance) bool {
	copies := v.trustedSnapshotsOf(inst.lineage())
	if v.isBound(inst) { // the instance holds the data of a replica of an existing service
		return len(copies) > 0 || v.StorageOf(inst.Name).Kind == volumebinding.ProjectFiles
	}

	// No replica uses this instance. It may be outdated, or a worker may have invented it, along with snapshots of it on
	// that worker. So it needs a snapshot on a manager, or on a backup host that the user has chosen.
	copies = xslices.Filter(copies, v.isOnChosenHost)
	if len(copies) == 0 {
		return false
	}
	// Several hosts may have an instance. The current one is the one that a restore of the newest snapshot would replace.
	newest := copies[0]
	return v.findCurrentHost(newest).ID == inst.node.ID
}

// planRefresh returns the job that snapshots a volume for a backup. job.names starts with that volume, and may go on
// with others that its replicas write to. planSnapshot's error is ignored: it only means that the job has no backup
// host, which runWithFallback handles.
func (v *view) planRefresh(inst instance) snapshotJob {
	if sched := v.scheduleOf(inst); sched != nil {
		job, _ := v.planSnapshot(inst, sched)
		return job
	}

	// An empty schedule gives the defaults: the longest pause, a backup host, and the volumes that belong together.
	job, _ := v.planSnapshot(inst, &object.Schedule{})
	job.keep = keepAll   // the user's own copies stay
	job.onlyNamed = true // add no volumes beyond job.names, even if the same containers write to them
	wanted := v.wantedSnapshotsOf(inst)
	isWanted := len(wanted) > 0

	// Do not mix volumes that the user wants copied with mere project files, which have a size limit.
	job.names = xslices.Filter(job.names, func(name string) bool {
		other := instanceOn(inst.node, name)
		isOtherWanted := len(v.wantedSnapshotsOf(other)) > 0
		return v.isBackedUpUnscheduled(other) && isOtherWanted == isWanted
	})
	if isWanted {
		job.reason = api.CopyBackup
		job.backupHost = v.nodeByName(wanted[0].Host)
	} else {
		job.reason = api.CopyProject
		job.maxSize = maxProjectFilesSize
	}
	return job
}

// wantedSnapshotsOf returns the snapshots which show that a user wants a volume copied. These are all except the
// snapshots of project files that a backup has taken unasked.
func (v *view) wantedSnapshotsOf(inst instance) []object.Snapshot {
	return xslices.Filter(v.trustedSnapshotsOf(inst.lineage()), func(snap object.Snapshot) bool { return snap.Reason != api.CopyProject })
}

// runWithFallback runs a snapshot job, and stores the snapshot on the volume's own host if the backup host is down or
// fails. A local snapshot is good enough for a deploy or an off-site backup.
func (c *Coordinator) runWithFallback(ctx context.Context, v *view, job snapshotJob) (result snapshotResult, hostname string, err error) {
	if !transfer.IsUp(job.backupHost) {
		job.backupHost = job.source
	}
	result, err = c.runJob(ctx, v, job, discardProgress{})

	if err != nil && job.backupHost.ID != job.source.ID && !errors.Is(err, errTooLarge) {
		c.cfg.Log.Warn("a copy stays on the volume's own host", "volume", job.names[0], "err", err)
		job.backupHost = job.source
		result, err = c.runJob(ctx, v, job, discardProgress{})
	}
	return result, job.backupHost.Name(), err
}
