package snapshot

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/volume"
)

// This file gives a default schedule to the data that services write, unless the user has set a schedule or excluded the data.
//
// Default schedules follow from the services, so no deploy sets one, takes a snapshot for one, or can fail because of one. The store
// has only how each has gone. room.go has the way in which their snapshots yield to disk space.

// firstCopyDelay lets a deploy end, and a new database create its files, before the first pause.
const firstCopyDelay = time.Minute

// scheduleOrDefault is like scheduleOf, but may return a default schedule. The view must come from loadViewWithStacks.
func (v *view) scheduleOrDefault(inst instance) *object.Schedule {
	if sched := v.scheduleOf(inst); sched != nil {
		return sched
	}
	return v.defaults[object.DefaultScheduleKey(inst.node.ID, inst.Name)]
}

// findDefaults returns the default schedules by their keys in the store. stored has the outcomes so far.
func (v *view) findDefaults(stored []*object.Schedule, now time.Time) map[string]*object.Schedule {
	defaults := map[string]*object.Schedule{}
	for _, inst := range v.instances() {
		if v.needsDefault(inst) {
			sched := &object.Schedule{CopySchedule: api.CopySchedule{Volume: inst.Name, Default: true}, Node: inst.node.ID, Since: now.UTC()}
			if i := slices.IndexFunc(stored, func(other *object.Schedule) bool { return other.Key() == sched.Key() }); i >= 0 {
				sched = stored[i]
			}
			sched.Every = defaultInterval(newestOf(v.trustedSnapshotsOf(inst.lineage())))
			defaults[sched.Key()] = sched
		}
	}
	return defaults
}

// needsDefault reports whether a volume gets a default schedule.
func (v *view) needsDefault(inst instance) bool {
	return v.hasOtherManager(inst.node) && v.hasUndecidedData(inst)
}

// lacksManagerForDefault reports whether a volume has no default schedule only because all other hosts are workers.
func (v *view) lacksManagerForDefault(inst instance) bool {
	return len(v.Nodes) > 1 && !v.hasOtherManager(inst.node) && v.hasUndecidedData(inst)
}

// hasUndecidedData reports whether services write to a volume, and the user has neither set a schedule nor excluded it.
func (v *view) hasUndecidedData(inst instance) bool {
	if dir := v.hostDirectoryOf(inst.node.Name(), inst.Name); dir != nil {
		return v.isInUse(dir) && !v.hasScheduleInGroup(inst)
	}
	// Volumes that are written together are copied together, so a schedule for one of them decides for all.
	return v.isBound(inst) && slices.ContainsFunc(v.mountsOfLineage(inst.lineage()), ServiceMount.writesData) &&
		!v.hasScheduleInGroup(inst)
}

func (v *view) hasOtherManager(host object.Node) bool {
	return slices.ContainsFunc(v.Nodes, func(other object.Node) bool { return !other.Worker && other.ID != host.ID })
}

// hasScheduleInGroup reports whether a volume has a user's schedule, or one that is copied with it has.
func (v *view) hasScheduleInGroup(inst instance) bool {
	isScheduled := func(name string) bool {
		return v.schedules[name] != nil && v.scheduleOf(instanceOn(inst.node, name)) != nil
	}
	return len(v.schedules) > 0 && slices.ContainsFunc(v.volumeGroup(inst), isScheduled)
}

// wouldPauseInVain reports whether the same snapshot has just exceeded its pause as that of another volume. Only that volume's schedule
// tries again, so that a replica is not frozen once for each of its volumes. l.mu must be held.
func (l *leaderLoop) wouldPauseInVain(v *view, inst instance, sched *object.Schedule) bool {
	if !sched.Default || l.attempts[inst.lineage()].hasPausedInVain {
		return false
	}
	names := slices.Sorted(slices.Values(v.includedGroup(inst)))
	return slices.ContainsFunc(names, func(name string) bool {
		other := instanceOn(inst.node, name)
		past := l.attempts[other.lineage()]
		return past != nil && past.hasPausedInVain && slices.Equal(names, slices.Sorted(slices.Values(v.includedGroup(other))))
	})
}

// isInUse reports whether a service that still exists writes to a directory.
func (v *view) isInUse(dir *hostDirectory) bool {
	return slices.ContainsFunc(dir.mounts, func(m ServiceMount) bool { return v.Services[m.Service.Spec.Name] != nil })
}

// writesData reports whether a service writes through a volume's mount, and may need those files after the loss of a host.
func (m ServiceMount) writesData() bool {
	var record volume.Volume
	if m.VolumeOptions != nil && m.VolumeOptions.DriverConfig != nil {
		record.Options = m.VolumeOptions.DriverConfig.Options
	}
	isOfSystem := record.Directory() != "" && container.IsSystemPath(record.Directory())
	return m.isWritable() && !m.isExcluded() && !isOfSystem && !volumebinding.HasDisposableData(&m.Service.Spec)
}

// DefaultData is for an upgrade's plan. It returns the data that gets default copies in a cluster, and the directories outside
// projects' folders that belong in its backups.
func DefaultData(ctx context.Context, s store.Store, shared transfer.View) (copied []api.HostData, directories []string, err error) {
	schedules, schedulesErr := object.Schedules(ctx, s, store.ReadFromLeader)
	stacks, stacksErr := object.Stacks(ctx, s, store.ReadFromLeader)
	v := &view{View: shared, stacks: stacks, schedules: map[string]*object.Schedule{}}
	for _, sched := range schedules {
		v.schedules[sched.Volume] = sched
	}
	v.hostDirectories = v.bindMounts().directories()

	for _, inst := range v.instances() {
		if v.hostDirectoryOf(inst.node.Name(), inst.Name) == nil && v.needsDefault(inst) {
			copied = append(copied, api.HostData{Host: inst.node.Name(), Source: inst.Name})
		}
	}
	for _, dir := range v.hostDirectories {
		if v.needsDefault(instance{node: dir.host, Instance: volume.Instance{Name: dir.volume}}) {
			copied = append(copied, api.HostData{Host: dir.host.Name(), Source: dir.path})
		}
		if dir.mounts[0].Relative == "" {
			directories = append(directories, dir.path)
		}
	}
	return copied, slices.Compact(directories), cmp.Or(schedulesErr, stacksErr)
}

// defaultInterval returns the time until the snapshot that follows newest, which is zero if there is none.
func defaultInterval(newest object.Snapshot) time.Duration {
	if newest.Pause > api.LongPause || newest.RestoredSize() > api.LargeData {
		return api.RareCopyInterval
	}
	return api.DefaultCopyInterval
}

// isTooEarly reports whether a default schedule has only just begun.
func isTooEarly(sched *object.Schedule, now time.Time) bool {
	return sched.Default && now.Sub(sched.Since).Abs() < firstCopyDelay
}

// recordDefaults stores the default schedules that have begun, and deletes those that have ended.
func (l *leaderLoop) recordDefaults(ctx context.Context, v *view) {
	for key, sched := range v.defaults {
		if sched.Rev != 0 {
			continue
		}
		begun := *sched
		if v.hostDirectoryOf(v.Node(sched.Node).Name(), sched.Volume) != nil {
			begun.Since = begun.Since.Add(-firstCopyDelay) // addDueDirectories has waited already
		}
		if put, err := object.Put(key, begun); err == nil {
			l.writeDefault(ctx, put, 0)
		}
	}
	for _, sched := range v.storedDefaults {
		if v.defaults[sched.Key()] == nil {
			l.writeDefault(ctx, store.Op{Key: sched.Key(), Delete: true}, sched.Rev)
		}
	}
}

// writeDefault changes a key that still has a revision. After a failure, a later round tries again.
func (l *leaderLoop) writeDefault(ctx context.Context, op store.Op, rev store.Revision) {
	ctx, cancel := context.WithTimeout(ctx, transfer.CallTimeout)
	defer cancel()

	if _, err := l.cfg.Store.Txn(ctx, store.Txn{If: []store.Cond{{Key: op.Key, Rev: rev}}, Then: []store.Op{op}}); err != nil {
		l.cfg.Log.Debug("cannot record the state of default copies", "key", op.Key, "err", err)
	}
}

// addDueDirectories has hosts create, in the background, the volumes through which their directories are copied. A path that is
// missing, or no directory, is asked for again at intervals. So is a directory with mounts inside, which may lead out of it.
func (l *leaderLoop) addDueDirectories(ctx context.Context, v *view, now time.Time) {
	dueAt := map[string]time.Time{}
	for _, dir := range v.hostDirectories {
		_, exists := dir.host.Volume(dir.volume)
		isSettled := exists && len(dir.sources()) == 1 && len(v.copyGapsOf(dir)) == 0
		if isSettled || !v.wantsCopies(dir) {
			continue
		}

		key := object.DefaultScheduleKey(dir.host.ID, dir.volume)
		due, isKnown := l.directoriesDueAt[key]
		if isKnown && now.Before(due) {
			dueAt[key] = due
			continue
		}
		dueAt[key] = now.Add(firstCopyDelay)
		if isKnown && transfer.IsUp(dir.host) {
			l.running.Go(func() {
				var addErr error
				if !exists {
					_, addErr = callHost(ctx, l.Coordinator, callAddDirectory, dir.host, dir.addRequest())
				}
				l.recordCopyGaps(ctx, v, dir, addErr)
			})
		}
	}
	l.directoriesDueAt = dueAt
}

// wantsCopies reports whether a directory should have copies, by a default schedule or by the user's.
func (v *view) wantsCopies(dir *hostDirectory) bool {
	return v.isInUse(dir) && v.hasOtherManager(dir.host)
}
