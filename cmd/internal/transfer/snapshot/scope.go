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
// Users know a snapshot as a copy. An instance is a volume on one particular host, and a lineage identifies a volume through all its
// moves and restores. A snapshot is trusted if the host that reports it can be believed, since a worker may lie.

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

// Gaps is the data that services write, that backups lack, and that the user has not excluded.
type Gaps struct {
	// HostPaths need the user's choice. ProjectPaths are in backups, provided that they are directories.
	HostPaths, ProjectPaths []ServiceMount
}

// BackupGaps returns what backups lack. It reads only the local store, and asks no other host.
func (c *Coordinator) BackupGaps(ctx context.Context) (Gaps, error) {
	v, err := c.loadViewWithStacks(ctx, store.ReadLocal)
	if err != nil {
		return Gaps{}, err
	}
	return v.gaps(), nil
}

func (v *view) gaps() Gaps {
	gaps := Gaps{HostPaths: v.undecidedHostPaths()}
	isOfExistingService := func(m ServiceMount) bool { return v.Services[m.Service.Spec.Name] != nil }
	for _, dir := range v.projectDirectories {
		gaps.ProjectPaths = append(gaps.ProjectPaths, xslices.Filter(dir.mounts, isOfExistingService)...)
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
	case isMounted || v.projectDirectoryOf(inst.node.Name(), inst.Name) != nil:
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
	if newest.Reason == api.CopyProject {
		// The volume stood for a project's directory. The user may since have excluded or deleted that directory.
		return false
	}
	// Several hosts may have an instance. The current one is the one that a restore of the newest snapshot would replace.
	return v.findCurrentHost(newest).ID == inst.node.ID
}

// isGone reports whether no host has a volume any more, and no service waits for it. Its copies may be left.
func (v *view) isGone(l lineage) bool {
	exists := slices.ContainsFunc(v.instances(), func(inst instance) bool { return inst.lineage() == l })
	return !exists && len(v.mountsOfLineage(l)) == 0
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
