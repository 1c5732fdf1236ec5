package snapshot

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/go-units"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/cmd/internal/transfer/retention"
	"github.com/minictl/minictl/runtime/volume"
)

// maxSnapshotNumber is more snapshots than a cluster ever takes.
const maxSnapshotNumber = 1 << 30

// keepAll is a value of Keep that deletes no data.
const keepAll = math.MaxInt32

// snapshotJob describes a snapshot to be taken.
type snapshotJob struct {
	source     object.Node   // has the volumes
	backupHost object.Node   // will store the snapshot
	fallbacks  []object.Node // are tried in turn if backupHost has no room
	names      []string      // of the volumes; the first is the one that was asked for
	restoreID  string        // set to save the volumes that this restore is about to replace
	reason     api.CopyReason
	keep       int           // as for retention.PolicyFor
	maxPause   time.Duration // how long the volumes' containers may be frozen
	verify     bool          // check the previous snapshot for damage, even if that was done recently
	onlyNamed  bool          // see offerOrder

	// isOneOfMany leaves awaitSnapshot to the caller, which need do that only for the last snapshot on each host.
	isOneOfMany bool
}

// snapshotResult describes a snapshot that was taken.
type snapshotResult struct {
	id         string
	backupHost object.Node
	names      []string // of its volumes; empty if there was nothing to save
	bytesSent  int64
	capture    captureResult
}

// VolumeCopy takes a snapshot now. If req.Every is set, it then saves the request as the volume's schedule.
func (c *Coordinator) VolumeCopy(ctx context.Context, req api.VolumeCopyRequest, progress api.Progress) error {
	requested := api.CopySchedule{Volume: req.Volume, Every: req.Every, CopyOptions: req.CopyOptions}
	if err := object.ValidateSchedule(requested); err != nil {
		return err
	}

	v, err := c.loadLiveView(ctx, req.Volume, store.ReadLocal)
	if err != nil {
		return err
	}
	namedSource, err := c.resolveNode(ctx, v, req.From)
	if err != nil {
		return err
	}
	namedBackupHost, err := c.resolveNode(ctx, v, req.To)
	if err != nil {
		return err
	}
	inst, err := v.findInstance(req.Volume, namedSource.ID)
	if err != nil {
		return err
	}

	sched := v.mergeSchedule(inst, requested, namedBackupHost)
	job, err := v.planSnapshot(inst, &sched)
	if err != nil {
		return err
	}
	job.verify = true
	if req.Every == 0 && req.Keep == 0 {
		job.reason = api.CopyManual
	} else if err := c.checkRetention(ctx, v, inst, job.keep); err != nil {
		return err
	}
	if _, err := c.runJob(ctx, v, job, progress); err != nil {
		return err
	}

	if req.Every == 0 {
		return nil
	}
	if job.backupHost.ID != job.source.ID {
		sched.Copied = inst.placement()
	}
	if err := c.saveSchedule(ctx, sched); err != nil {
		return err
	}
	kept := fmt.Sprintf("the last %d copies are kept", cmp.Or(job.keep, api.DefaultCopiesKept))
	if job.keep == 0 {
		kept += ", with hourly ones for a day and daily ones for a week"
	}
	progress.Stream(fmt.Sprintf("From now on it is copied every %s, and %s.\n", sched.Interval(), kept))
	return nil
}

// checkRetention refuses a keep that may delete a protected stack's snapshots sooner than the volume's present schedule would.
func (c *Coordinator) checkRetention(ctx context.Context, v *view, inst instance, keep int) error {
	if old := v.scheduleOf(inst); old != nil && !api.KeepsFewerCopies(keep, old.Keep) {
		return nil
	}

	atRisk := v.snapshotsWhere(func(_ object.Node, snap object.Snapshot) bool {
		isAffected := cmp.Or(snap.Reason, api.CopyRoutine) == api.CopyRoutine || snap.Reason == api.CopyDefault && keep != 0
		return lineageOf(snap) == inst.lineage() && isAffected && !retention.StaysUntilRemoved(snap)
	})
	if len(atRisk) == 0 {
		return nil
	}
	return c.checkUnprotected(ctx, inst.Name, atRisk)
}

// mergeSchedule returns the requested options as a schedule for a volume. Options that the user has left out are taken from the
// volume's present schedule. backupHost is zero if the user has named none.
func (v *view) mergeSchedule(inst instance, requested api.CopySchedule, backupHost object.Node) object.Schedule {
	sched := object.Schedule{CopySchedule: requested, BackupHost: backupHost.ID}
	sched.To = backupHost.Name()
	attachSchedule(&sched, inst)

	old := v.scheduleOf(inst)
	if old == nil {
		return sched
	}
	sched.Keep = cmp.Or(sched.Keep, old.Keep)
	sched.MaxPause = cmp.Or(sched.MaxPause, old.MaxPause)
	if backupHost.ID == "" {
		sched.BackupHost = old.BackupHost
		sched.To = old.To
		sched.Local = old.Local
	}
	return sched
}

// planSnapshot returns the job for a volume's next snapshot, with the options of a schedule.
func (v *view) planSnapshot(inst instance, sched *object.Schedule) (job snapshotJob, err error) {
	job = snapshotJob{
		source:   inst.node,
		names:    v.includedGroup(inst),
		keep:     sched.Keep,
		reason:   api.CopyRoutine,
		maxPause: cmp.Or(sched.MaxPause, api.DefaultMaxPause),
	}
	if sched.Default {
		job.onlyNamed = v.hostDirectoryOf(inst.node.Name(), inst.Name) != nil // see planRefresh
		job.reason = api.CopyDefault
	}
	if !namesBackupHost(sched, inst) {
		job.fallbacks = v.rankManagers(inst)
	}
	job.backupHost, err = v.backupHostFor(inst, sched)
	return job, err
}

// includedGroup is volumeGroup without the other volumes that their services exclude.
func (v *view) includedGroup(inst instance) []string {
	return slices.DeleteFunc(v.volumeGroup(inst), func(name string) bool {
		return name != inst.Name && v.isExcluded(instanceOn(inst.node, name).lineage())
	})
}

// namesBackupHost reports whether the user has chosen the host that stores a schedule's next snapshot.
func namesBackupHost(sched *object.Schedule, inst instance) bool {
	// A move or a restore may have brought the volume to its backup host. The snapshots must then go elsewhere.
	hasMovedToBackupHost := sched.BackupHost == inst.node.ID && !sched.Local
	return sched.BackupHost != "" && !hasMovedToBackupHost
}

// backupHostFor returns the host that stores a schedule's next snapshot.
func (v *view) backupHostFor(inst instance, sched *object.Schedule) (object.Node, error) {
	if !namesBackupHost(sched, inst) {
		return v.chooseBackupHost(inst)
	}

	if !v.HasNode(sched.BackupHost) {
		return object.Node{}, apierror.NotFound("cannot copy %s: its schedule names %s, which has left the cluster; set it again",
			inst.Name, sched.To)
	}
	return v.Node(sched.BackupHost), nil
}

// chooseBackupHost picks another manager to store a volume's next snapshot, or the volume's own host if the cluster has none.
func (v *view) chooseBackupHost(inst instance) (object.Node, error) {
	if !v.hasOtherManager(inst.node) {
		return inst.node, nil
	}
	managers := v.rankManagers(inst)
	if len(managers) == 0 {
		// Do not fall back to the volume's own host: the status would show the data as safer than it is.
		return object.Node{}, apierror.Unavailable("cannot copy %s: all other managers are down; start or add one, "+
			"or keep a copy on the volume's own host with `minictl volume copy %[1]s %s`", inst.Name, inst.node.Name())
	}
	return managers[0], nil
}

// rankManagers returns the other managers that are up, the best for a volume's next snapshot first.
func (v *view) rankManagers(inst instance) []object.Node {
	size := newestOf(v.trustedSnapshotsOf(inst.lineage())).RestoredSize()

	// The lowest key wins: a host that is not drained; then the host with the volume's latest snapshot, because only changes have to be
	// sent there; then a host with room for all the data; then the host that stores the least.
	sortKey := func(host object.Node) []int64 {
		var drained, latest, full, storedBytes int64
		if host.Spec.Availability == swarm.NodeAvailabilityDrain {
			drained = 1
		}
		if host.Room != nil && *host.Room < size {
			full = 1
		}
		for _, snap := range host.Snapshots {
			storedBytes += snap.Size
			if lineageOf(snap) == inst.lineage() {
				latest = 1 + int64(snap.Number)
			}
		}
		return []int64{drained, -latest, full, storedBytes}
	}
	managers := xslices.Filter(v.Nodes, func(host object.Node) bool { return !host.Worker && host.ID != inst.node.ID && transfer.IsUp(host) })
	slices.SortStableFunc(managers, func(a, b object.Node) int { return slices.Compare(sortKey(a), sortKey(b)) })
	return managers
}

// runJob takes a snapshot on the first of a job's hosts that has room. Only a host itself can tell, and often only during the transfer.
func (c *Coordinator) runJob(ctx context.Context, v *view, job snapshotJob, progress api.Progress) (snapshotResult, error) {
	fallbacks := xslices.Filter(job.fallbacks, func(host object.Node) bool { return host.ID != job.backupHost.ID })
	for {
		result, err := c.runOnBackupHost(ctx, v, job, progress)
		if !errdefs.IsResourceExhausted(err) {
			return result, err
		}
		if len(fallbacks) == 0 {
			return result, apierror.Conflict("%v", err)
		}
		progress.Stream(job.backupHost.Name() + " has no room for the copy.\n")
		job.backupHost, fallbacks = fallbacks[0], fallbacks[1:]
	}
}

// runOnBackupHost takes a snapshot in a session of its own, and waits until the backup host reports it.
func (c *Coordinator) runOnBackupHost(ctx context.Context, v *view, job snapshotJob, progress api.Progress) (snapshotResult, error) {
	s := c.newSession(ctx, progress)
	s.printf("Copying %s from %s to %s", commaList(job.names), job.source.Name(), job.backupHost.Name())
	result, err := s.takeSnapshot(v, job)
	s.close()
	if err != nil {
		return result, err
	}

	s.printf("Copied %s to %s as of %s: sent %s, paused the writers for %s. The copy's ID is %.12s.",
		commaList(result.names), job.backupHost.Name(), result.capture.Time.Format(time.RFC3339),
		units.HumanSize(float64(result.bytesSent)), result.capture.Pause.Round(time.Millisecond), result.id)
	if job.backupHost.ID == job.source.ID {
		s.printf("It is on the same host as the volume, so it does not outlive that host's disk.")
	}

	if !job.isOneOfMany {
		c.awaitSnapshot(ctx, result)
	}
	c.recordSuccess(ctx, v, job, result.names)
	return result, nil
}

// awaitSnapshot waits until the backup host reports a snapshot. The user's next command must see it. So must the leader, because the
// snapshot may cover another volume that is due.
func (c *Coordinator) awaitSnapshot(ctx context.Context, taken snapshotResult) {
	c.awaitReport(ctx, taken.backupHost, func(report object.Storage) bool {
		return slices.ContainsFunc(report.Snapshots, func(snap object.Snapshot) bool { return snap.ID == taken.id })
	})
}

// takeSnapshot orders the source to offer the volumes, and the backup host to fetch and store them.
func (s *session) takeSnapshot(v *view, job snapshotJob) (_ snapshotResult, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("cannot copy %s from %s to %s: %w", commaList(job.names), job.source.Name(), job.backupHost.Name(), err)
		}
	}()

	id := state.NewID()
	isForRestore := job.restoreID != ""
	offered, err := sendOrder(s, streamOffer, job.source, offerOrder{
		order:        order{ID: id, PeerID: job.backupHost.ID},
		Names:        job.names,
		OnlyNamed:    job.onlyNamed,
		Excluded:     v.excludedVolumesOn(job.source),
		RestoreID:    job.restoreID,
		MaxPause:     job.maxPause,
		AcceptRevert: job.reason == api.CopyManual,
		Yields:       job.reason == api.CopyDefault,
	})
	if err != nil || len(offered.Volumes) == 0 {
		return snapshotResult{}, err
	}

	// Check the offered volumes rather than job.names: the source adds the other volumes that the same containers write to.
	policy := retention.PolicyFor(job.keep)
	nested := map[string][]string{}
	for _, vol := range offered.Volumes {
		inst := instance{node: job.source, Instance: volume.Instance{Name: vol.Name, ID: vol.ID}}
		if !isForRestore && !v.isTrustedInstance(inst) {
			return snapshotResult{}, apierror.Conflict("the volume %s that is in service is on another host", vol.Name)
		}
		if err := v.checkBackupHost(job.backupHost, inst); err != nil {
			return snapshotResult{}, err
		}
		nested[vol.Name] = v.nestedVolumes(inst.lineage())
		if other := v.scheduleOf(inst); other != nil && vol.Name != job.names[0] {
			// The volumes share their snapshots, so the longest retention applies.
			policy = policy.Union(retention.PolicyFor(other.Keep))
		}
	}

	names := volumeNames(offered.Volumes)
	stored, err := sendOrder(s, streamStore, job.backupHost, storeOrder{
		order:       order{ID: id, PeerID: job.source.ID},
		SourceName:  job.source.Name(),
		Volumes:     offered.Volumes,
		MaxSize:     offered.Size,
		Keep:        policy.Last,
		Nested:      nested,
		KeepDefault: policy.Week,
		Reason:      job.reason,
		Latest:      latestSnapshots{}.including(v.knownSnapshots(), offered.Volumes, job.source.Name()),
		MinNumber:   v.nextSnapshotNumber(names),
		Replaced:    isForRestore,
		Verify:      job.verify,
	})
	return snapshotResult{id: id, backupHost: job.backupHost, names: names, bytesSent: stored.BytesSent, capture: stored.captureResult}, err
}

// knownSnapshots returns the trusted snapshots, with the newest that each host has reported even if it is down.
func (v *view) knownSnapshots() []object.Snapshot {
	return slices.Concat(v.reportedSnapshots, v.snapshotsWhere(v.isTrustedSnapshot))
}

// nextSnapshotNumber returns a sequence number above those of the named volumes' snapshots, even on hosts that are down.
func (v *view) nextSnapshotNumber(names []string) int {
	var highest int
	for _, snap := range v.knownSnapshots() {
		// Ignore an absurd number, with which a worker could make the next one overflow.
		if slices.Contains(names, snap.Volume) && snap.Number < maxSnapshotNumber {
			highest = max(highest, snap.Number)
		}
	}
	return highest + 1
}
