package snapshot

import (
	"context"
	"slices"

	"github.com/moby/moby/api/types/mount"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// This file decides which volumes belong in an off-site backup. hostpaths.go does the same for bind mounts.
//
// A snapshot is trusted if the host that reports it can be believed, since a worker may lie.

// ServiceMount is one mount of a service.
type ServiceMount struct {
	mount.Mount
	Service *object.Service
	// Relative is the source as the compose file has it, such as ./data. It is empty for a volume, or a path outside the project.
	Relative string
}

func (m ServiceMount) isWritable() bool { return !m.ReadOnly }

func (m ServiceMount) isExcluded() bool {
	return api.IsExcludedFromBackups(m.Service.Spec.Labels, m.Target)
}

// Gaps is the data that services write, that backups may lack, and that the user has not excluded.
type Gaps struct {
	// Overlapping bind mounts contain a volume's directory or lie in one, and need the user's choice.
	Overlapping []ServiceMount
	// Paths are the other bind mounts. They are in backups, provided that they are directories.
	Paths []ServiceMount
	// Uncopied are the mounts with data that get no default copies, although another manager could keep them.
	Uncopied []UncopiedMount
}

// BackupGaps returns what backups lack. It reads only the local store, and asks no other host.
func (c *Coordinator) BackupGaps(ctx context.Context) (Gaps, error) {
	v, err := c.loadViewWithStacks(ctx, store.ReadLocal)
	if err != nil {
		return Gaps{}, err
	}
	gaps := v.gaps()
	anonymous, err := c.uncopiedAnonymousVolumes(ctx, v)
	gaps.Uncopied = append(gaps.Uncopied, anonymous...)
	return gaps, err
}

func (v *view) gaps() Gaps {
	var gaps Gaps
	for _, m := range v.bindMounts().written() {
		if v.bindMounts().overlapsDirectoryVolume(m.Source) {
			gaps.Overlapping = append(gaps.Overlapping, m)
			for _, host := range xslices.Filter(v.bindMounts().hostsOfPath(m), v.hasOtherManager) {
				gaps.Uncopied = append(gaps.Uncopied, UncopiedMount{ServiceMount: m, Host: host.Name(), Reason: reasonOverlap})
			}
		} else {
			gaps.Paths = append(gaps.Paths, m)
		}
	}
	for _, gap := range v.copyGaps {
		for _, m := range v.mountsOfCopyGap(gap) {
			gaps.Uncopied = append(gaps.Uncopied, UncopiedMount{ServiceMount: m, Host: v.Node(gap.Node).Name(), Reason: gap.Reason})
		}
	}
	return gaps
}

// isInBackups reports whether a backup takes a new snapshot of a volume.
func (v *view) isInBackups(inst instance) bool {
	isMounted := v.isBound(inst) && len(v.mountsOfLineage(inst.lineage())) > 0

	switch {
	case v.scheduleOf(inst) != nil:
		return true
	case v.isExcluded(inst.lineage()):
		return false
	case isMounted || v.hostDirectoryOf(inst.node.Name(), inst.Name) != nil:
		// A volume that is only read counts too, because its replica does not start without it.
		return true
	}

	// No replica uses this instance. It may be outdated, or a worker may have invented it, along with snapshots of it on
	// that worker. So it needs a snapshot on a manager, or on a backup host that the user has chosen.
	copies := xslices.Filter(v.trustedSnapshotsOf(inst.lineage()), v.isOnChosenHost)
	if len(copies) == 0 {
		return false
	}
	newest := copies[0]
	if v.isOfHostDirectory(newest) {
		// The volume stood for a bind mount's directory. The user may since have excluded or deleted that directory.
		return false
	}
	// Several hosts may have an instance. The current one is the one that a restore of the newest snapshot would replace.
	return v.findCurrentHost(newest).ID == inst.node.ID
}

// isLostDirectory reports whether a volume stands for a directory that a service still mounts, and whose host has left the cluster.
func (v *view) isLostDirectory(l lineage) bool {
	source := newestOf(v.trustedSnapshotsOf(l)).Source
	isMounted := slices.ContainsFunc(v.bindMounts().written(), func(m ServiceMount) bool { return m.directoryVolume() == l.name })
	return isMounted && !v.HasNode(v.nodeByName(source).ID)
}

// isOfHostDirectory reports whether a snapshot was taken of a volume that no service mounts, for the sake of a bind mount.
func (v *view) isOfHostDirectory(snap object.Snapshot) bool {
	// HasBind does not say which volume of a snapshot is the directory.
	own := instanceOn(v.nodeByName(snap.Source), snap.Volume)
	isDirectory := snap.HasBind && (own.HasDevice || own.ID == "") && len(v.bindingsOf(lineageOf(snap))) == 0
	isUnasked := snap.Reason == api.CopyDefault || (len(snap.With) > 0 && v.schedules[snap.Volume] == nil)
	return (isDirectory && isUnasked) || snap.Reason == api.CopyProject
}

// isExcluded reports whether all services that write to a volume exclude it. If none writes to it, those that read it decide.
// A schedule overrules them.
func (v *view) isExcluded(l lineage) bool {
	mounts := v.mountsOfLineage(l)
	if writable := xslices.Filter(mounts, ServiceMount.isWritable); len(writable) > 0 {
		mounts = writable
	}
	isWanted := slices.ContainsFunc(mounts, func(m ServiceMount) bool { return !m.isExcluded() })
	return len(mounts) > 0 && !isWanted && v.schedules[l.name] == nil
}

// excludedVolumesOn returns the names of a host's volumes that their services exclude.
func (v *view) excludedVolumesOn(node object.Node) (names []string) {
	for _, reported := range node.Volumes {
		if v.isExcluded(newLineage(reported.Name, reported.ID)) {
			names = append(names, reported.Name)
		}
	}
	return names
}

// mountsOfLineage returns the mounts through which bound replicas use a volume.
func (v *view) mountsOfLineage(l lineage) (mounts []ServiceMount) {
	for _, binding := range v.bindingsOf(l) {
		for _, m := range v.MountsOf(binding) {
			mounts = append(mounts, ServiceMount{Mount: m, Service: v.Services[binding.Service]})
		}
	}
	return mounts
}
