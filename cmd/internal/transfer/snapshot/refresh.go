package snapshot

import (
	"context"
	"slices"
	"time"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/cmd/internal/transfer/retention"
	"github.com/minictl/minictl/runtime/volume"
)

// This file takes the snapshots for an off-site backup, so that the backup is as recent as its date says.

// refreshResult describes a volume's new snapshot, or has the reason why the snapshot failed.
type refreshResult struct {
	id      string
	host    string // the name of the backup host
	time    time.Time
	failure string
}

// isCoveredBy reports whether snap is the new snapshot, or a later one that has taken its place as its host's newest.
func (r refreshResult) isCoveredBy(snap object.Snapshot) bool {
	return r.id != "" && snap.Host == r.host && (snap.ID == r.id || !snap.Time.Before(r.time))
}

// refreshSnapshots takes a new snapshot of each volume that belongs in a backup. files are as in Exports.
func (c *Coordinator) refreshSnapshots(ctx context.Context) (results map[lineage]refreshResult, files []string, err error) {
	v, err := c.loadViewWithStacks(ctx, store.ReadFromLeader)
	if err != nil {
		return nil, nil, err
	}
	results = map[lineage]refreshResult{}
	files = c.addDirectoryVolumes(ctx, v, results)

	lastOnHost := map[string]snapshotResult{}

	// The scheduled volumes come first, because their snapshots may include other volumes.
	scheduled := xslices.Filter(v.instances(), func(inst instance) bool { return v.scheduleOf(inst) != nil })
	inBackups := xslices.Filter(v.instances(), func(inst instance) bool { return v.isInBackups(inst) })
	for _, inst := range append(scheduled, inBackups...) {
		if _, isDone := results[inst.lineage()]; isDone {
			continue
		}

		job := v.planRefresh(inst)
		job.isOneOfMany = true
		taken, host, err := c.runWithFallback(ctx, v, job)
		if err != nil {
			for _, name := range job.names {
				results[instanceOn(inst.node, name).lineage()] = refreshResult{failure: apierror.Sentence(err)}
			}
			continue
		}
		for _, name := range taken.names {
			results[instanceOn(inst.node, name).lineage()] = refreshResult{id: taken.id, host: host, time: taken.capture.Time}
		}
		lastOnHost[host] = taken
	}

	for _, taken := range lastOnHost {
		c.awaitSnapshot(ctx, taken)
	}
	return results, files, ctx.Err()
}

// addDirectoryVolumes gives each directory a volume, and puts that into the view, because the host's report may lag.
// It takes the volume of a missing or unreadable directory out of the view, where it would fail the snapshot that it shares with
// other volumes. It notes failures in results, and returns the paths for Exports.Files.
func (c *Coordinator) addDirectoryVolumes(ctx context.Context, v *view, results map[lineage]refreshResult) (files []string) {
	for _, dir := range v.hostDirectories {
		req := dir.addRequest()
		added, err := callHost(ctx, c, callAddDirectory, dir.host, req)
		files = append(files, xslices.Filter(req.Sources, func(source string) bool { return slices.Contains(added.Outside, source) })...)

		home := &v.Nodes[slices.IndexFunc(v.Nodes, func(node object.Node) bool { return node.ID == dir.host.ID })]
		home.Volumes = xslices.Filter(home.Volumes, func(other volume.Instance) bool { return other.Name != dir.volume })
		if err == nil && added.Instance.Unmounted {
			// The directory may be a mount point whose disk is missing.
			err = apierror.Conflict("its directory is new and empty. Mount its disk, or accept that with: minictl --node %s volume rm %s",
				dir.host.Name(), dir.volume)
		}
		switch {
		case err != nil:
			results[newLineage(dir.volume, instanceOn(dir.host, dir.volume).ID)] = refreshResult{failure: apierror.Sentence(err)}
		case added.IsFile:
			files = append(files, dir.path)
		case added.Instance.Name == dir.volume:
			home.Volumes = append(home.Volumes, added.Instance)
		}
	}
	return files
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
	job.reason = api.CopyBackup
	job.keep = keepAll   // the user's own copies stay
	job.onlyNamed = true // add no volumes beyond job.names, even if the same containers write to them
	job.names = xslices.Filter(job.names, func(name string) bool {
		other := instanceOn(inst.node, name)
		return other.isInService() && v.isInBackups(other)
	})
	if !slices.ContainsFunc(job.names, func(name string) bool { return v.hostDirectoryOf(inst.node.Name(), name) == nil }) {
		job.reason = api.CopyProject
	}

	// Keep to the host that has the copies, which the user may have chosen. But a copy on the volume's own host is only a fallback.
	copies := v.trustedSnapshotsOf(inst.lineage())
	if len(copies) > 0 && copies[0].Host != inst.node.Name() {
		job.backupHost = v.nodeByName(copies[0].Host)
	}
	return job
}

// removeReplacedSnapshots deletes the snapshots that earlier backups have left on their volumes' own hosts, after a move or a fallback.
// A host prunes only when it gets a new snapshot, and the new ones go elsewhere. After a failure, the next backup tries again.
func (c *Coordinator) removeReplacedSnapshots(ctx context.Context, v *view, refreshed map[lineage]refreshResult) {
	for _, host := range xslices.Filter(v.Nodes, transfer.IsUp) {
		for _, parts := range v.wholeSnapshotsOn(host) {
			// A host reports only the newest snapshot of each volume, so the view may lack some parts.
			hasAllParts := len(parts) == 1+len(parts[0].With)
			isNeeded := func(part object.Snapshot) bool { return !v.isReplacedElsewhere(part, refreshed[lineageOf(part)].id) }
			if !hasAllParts || slices.ContainsFunc(parts, isNeeded) {
				continue
			}
			if err := c.removeSnapshots(ctx, host, parts[0].Volume, removeRequest{SnapshotIDs: []string{parts[0].ID}}); err != nil {
				c.cfg.Log.Warn("the copy of an earlier backup stays", "volume", parts[0].Volume, "node", host.ID, "err", err)
			}
		}
	}
}

// isReplacedElsewhere reports whether a snapshot was taken for a backup, is on its volume's own host, and would expire if the
// snapshot with newID were there too.
func (v *view) isReplacedElsewhere(old object.Snapshot, newID string) bool {
	l := lineageOf(old)
	own := instanceOn(v.nodeByName(old.Host), old.Volume)
	if !isTakenForBackup(old) || !own.isInService() || own.lineage() != l {
		return false
	}
	return slices.ContainsFunc(v.trustedSnapshotsOf(l), func(snap object.Snapshot) bool {
		isSuccessor := snap.ID == newID && snap.Host != old.Host && !snap.Incomplete && v.isOnChosenHost(snap)
		return isSuccessor && retention.Decide([]object.Snapshot{snap, old}, retention.PolicyFor(keepAll)).Need[old.ID] == retention.Expired
	})
}

// runWithFallback runs a snapshot job, and stores the snapshot on the volume's own host if the backup host is down or
// fails. A local snapshot is good enough for a deploy or an off-site backup.
func (c *Coordinator) runWithFallback(ctx context.Context, v *view, job snapshotJob) (result snapshotResult, hostname string, err error) {
	if !transfer.IsUp(job.backupHost) {
		job.backupHost = job.source
	}
	result, err = c.runJob(ctx, v, job, discardProgress{})

	if err != nil && job.backupHost.ID != job.source.ID {
		c.cfg.Log.Warn("a copy stays on the volume's own host", "volume", job.names[0], "err", err)
		job.backupHost = job.source
		job.fallbacks = nil
		result, err = c.runJob(ctx, v, job, discardProgress{})
	}
	return result, result.backupHost.Name(), err
}
