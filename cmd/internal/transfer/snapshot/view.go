package snapshot

import (
	"path"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/cmd/internal/transfer/retention"
	"github.com/minictl/minictl/runtime/volume"
)

// view adds schedules, and the questions that snapshots raise, to the shared view of the cluster. Its methods do no I/O.
// The questions of a single job belong to that job's type: restorePlan, handoverPlanner, snapshotChooser, exportSelector or statusReporter.
type view struct {
	transfer.View
	schedules map[string]*object.Schedule // by volume name

	// loadView leaves these fields empty, and loadViewWithStacks sets them.
	stacks          []*object.Stack
	hostDirectories []*hostDirectory
	defaults        map[string]*object.Schedule // by their keys in the store; see defaults.go
	storedDefaults  []*object.Schedule
	copyGaps        []*object.CopyGap // see copygaps.go

	// Only loadLiveView sets these fields.
	unreachableHosts  []string          // the names of the hosts that have reported snapshots of the volume, but did not answer
	reportedSnapshots []object.Snapshot // the trusted snapshots in all hosts' reports, also of other volumes and on unreachable hosts

	// unconverted has the snapshots that are still leftovers; see leftoversOf. Only loadCopiesView and loadHandoverView set it.
	unconverted map[storedAt]leftoverGroup
}

// lineage identifies a volume through all its moves and restores. Unrelated volumes of the same name have different lineages.
type lineage struct{ name, id string }

func newLineage(name, instanceID string) lineage {
	return lineage{name: name, id: volume.Lineage(instanceID)}
}

// has compares the names first, because the leader asks this of each pair of volumes.
func (l lineage) has(name, instanceID string) bool {
	return name == l.name && volume.Lineage(instanceID) == l.id
}

func lineageOf(snap object.Snapshot) lineage { return newLineage(snap.Volume, snap.InstanceID) }

// instance is a volume on one particular host, as opposed to a snapshot of it. Instances of one name may be unrelated.
type instance struct {
	node object.Node
	volume.Instance
}

// instanceOn returns a node's volume of that name. Its name and ID are empty if the node has none.
func instanceOn(node object.Node, name string) instance {
	found, _ := node.Volume(name)
	return instance{node: node, Instance: found}
}

func (i instance) lineage() lineage { return newLineage(i.Name, i.ID) }

// placement changes with each move and each restore.
func (i instance) placement() string { return i.node.ID + "/" + i.ID }

// isInService reports whether the volume is complete, and has not been retired by a move or a restore.
func (i instance) isInService() bool { return i.ID != "" && i.MovedTo == "" }

// nodeByName is like Node, for the hostnames by which snapshots refer to hosts.
func (v *view) nodeByName(name string) object.Node {
	for _, node := range v.Nodes {
		if node.Name() == name {
			return node
		}
	}
	return v.Node(name)
}

// instances returns the volumes of which a snapshot can be taken: they are in service, and on a host's own disks.
func (v *view) instances() []instance {
	var all []instance
	for _, node := range v.Nodes {
		for _, reported := range node.Volumes {
			inst := instance{node: node, Instance: reported}
			if inst.isInService() && !inst.Portable && v.isTrustedInstance(inst) {
				all = append(all, inst)
			}
		}
	}
	return all
}

// bindingsOf returns the bindings that tie replicas to any instance of a lineage.
func (v *view) bindingsOf(l lineage) []*object.Binding {
	return xslices.Filter(v.Bindings, func(b *object.Binding) bool { return l.has(b.Volume, b.ID) })
}

// isBound reports whether a replica of an existing service is bound to exactly this instance.
func (v *view) isBound(inst instance) bool {
	return slices.ContainsFunc(v.bindingsOf(inst.lineage()), func(b *object.Binding) bool {
		return b.Node == inst.node.ID && b.ID == inst.ID && v.Services[b.Service] != nil
	})
}

// findInstance returns the volume that a user means by a name: the only one of that name, or else the only one with replicas. Unless
// nodeID is empty, only that node is searched.
func (v *view) findInstance(name, nodeID string) (instance, error) {
	candidates := xslices.Filter(v.instances(), func(inst instance) bool {
		return inst.Name == name && (nodeID == "" || inst.node.ID == nodeID)
	})
	if bound := xslices.Filter(candidates, v.isBound); len(bound) == 1 {
		candidates = bound
	}

	switch len(candidates) {
	case 0:
		return instance{}, v.missingVolumeError(name)
	case 1:
		return candidates[0], nil
	}

	var hostnames []string
	for _, inst := range candidates {
		hostnames = append(hostnames, inst.node.Name())
	}
	return instance{}, apierror.Conflict("%s each have a volume %s: choose one with --from HOST", commaList(hostnames), name)
}

func (v *view) missingVolumeError(name string) error {
	for _, node := range v.Nodes {
		if instanceOn(node, name).Portable {
			return apierror.Invalid("volume %s is on a server or in memory: only what is on a host's disks can be copied", name)
		}
	}
	hasLeftover := slices.ContainsFunc(v.Nodes, func(node object.Node) bool { return instanceOn(node, name).IsCopy() })
	if hasLeftover || slices.ContainsFunc(v.allSnapshots(), func(snap object.Snapshot) bool { return snap.Volume == name }) {
		return apierror.NotFound("only copies of volume %s are left: minictl volume restore %[1]s puts the newest into service", name)
	}
	return apierror.NotFound("no such volume: %s; minictl volume copies lists them", name)
}

// volumeGroup returns an instance's name, followed by the names of the other volumes on that host that its writers write to. Those for
// directories count too, if the view has them.
func (v *view) volumeGroup(inst instance) []string {
	var dirWriters []string // the services that write to inst by its path
	if dir := v.hostDirectoryOf(inst.node.Name(), inst.Name); dir != nil {
		dirWriters = dir.services()
	}

	names := []string{inst.Name}
	ownBindings := xslices.Filter(v.bindingsOf(inst.lineage()), v.mayWrite)
	for _, binding := range v.Bindings {
		sharesReplica := slices.Contains(dirWriters, binding.Service) ||
			slices.ContainsFunc(ownBindings, func(own *object.Binding) bool { return own.Replica == binding.Replica })
		if !sharesReplica || !v.mayWrite(binding) {
			continue
		}

		other := instanceOn(inst.node, binding.Volume)
		isOnSameHost := binding.Node == inst.node.ID && other.ID == binding.ID && other.isInService()
		if isOnSameHost && !slices.Contains(names, binding.Volume) {
			names = append(names, binding.Volume)
		}
	}

	isWriter := func(service string) bool {
		return slices.Contains(dirWriters, service) ||
			slices.ContainsFunc(ownBindings, func(own *object.Binding) bool { return own.Service == service })
	}
	for _, dir := range v.hostDirectories {
		// A directory that has gone missing must not fail the snapshot of the others.
		other := instanceOn(inst.node, dir.volume)
		isThere := dir.host.ID == inst.node.ID && other.isInService() && !other.Unmounted
		if isThere && slices.ContainsFunc(dir.services(), isWriter) && !slices.Contains(names, dir.volume) {
			names = append(names, dir.volume)
		}
	}
	return names
}

// mayWrite reports whether a binding's replica mounts the volume writable. That is assumed of a removed service.
func (v *view) mayWrite(binding *object.Binding) bool {
	isWritable := func(m mount.Mount) bool { return !m.ReadOnly }
	return v.Services[binding.Service] == nil || slices.ContainsFunc(v.MountsOf(binding), isWritable)
}

// nestedVolumes returns the anonymous volumes that replicas mount inside a volume. A deploy makes one for each VOLUME of an image,
// so the user may not know that the data is there.
func (v *view) nestedVolumes(l lineage) (names []string) {
	for _, outer := range v.bindingsOf(l) {
		for _, inner := range v.Bindings {
			if inner.Replica == outer.Replica && hasAnonymousInside(v.MountsOf(inner), v.MountsOf(outer)) {
				names = append(names, inner.Volume)
			}
		}
	}
	return names
}

func hasAnonymousInside(inner, outer []mount.Mount) bool {
	return slices.ContainsFunc(inner, func(m mount.Mount) bool {
		contains := func(parent mount.Mount) bool {
			return strings.HasPrefix(path.Clean(m.Target), path.Clean(parent.Target)+"/")
		}
		return strings.HasSuffix(m.Source, api.AnonymousVolumeSuffix) && slices.ContainsFunc(outer, contains)
	})
}

// snapshotsWhere returns the snapshots that match, the newest first, with Host set to the name of the node that stores each.
func (v *view) snapshotsWhere(matches func(backupHost object.Node, snap object.Snapshot) bool) []object.Snapshot {
	var found []object.Snapshot
	for _, node := range v.Nodes {
		for _, snap := range node.Snapshots {
			snap.Host = node.Name()
			if matches(node, snap) {
				found = append(found, snap)
			}
		}
	}

	slices.SortStableFunc(found, retention.NewestFirst)
	return found
}

func (v *view) allSnapshots() []object.Snapshot {
	return v.snapshotsWhere(func(object.Node, object.Snapshot) bool { return true })
}

func volumeNames(all []volume.Volume) []string {
	var names []string
	for _, vol := range all {
		names = append(names, vol.Name)
	}
	return names
}

func commaList(names []string) string { return strings.Join(names, ", ") }
