package snapshot

import (
	"slices"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/cmd/internal/transfer"
)

// Managers are trusted, but workers are not. A worker may lie about the volumes and snapshots that it has, and must not get data
// that it could not get by running a replica. This file has the rules that follow from that.

// isTrustedInstance reports whether to believe a host's claim that it has a volume. A worker knows the ID of each volume that it once
// had. It could offer other data under that ID, whose snapshots would then push out the good ones.
func (v *view) isTrustedInstance(inst instance) bool {
	if !inst.node.Worker {
		return true
	}
	if bindings := v.bindingsOf(inst.lineage()); len(bindings) > 0 {
		// The volume is where its replicas are bound.
		return bindings[0].Node == inst.node.ID
	}

	isOnManager := slices.ContainsFunc(v.Nodes, func(node object.Node) bool {
		other := instanceOn(node, inst.Name)
		return !node.Worker && other.MovedTo == "" && other.lineage() == inst.lineage()
	})
	return !isOnManager
}

// isTrustedSnapshot reports whether to believe a host's claim that it stores a snapshot. With an invented snapshot, a worker could
// keep a schedule from ever being due, or have its own files restored.
func (v *view) isTrustedSnapshot(backupHost object.Node, snap object.Snapshot) bool {
	if v.isChosenBackupHost(backupHost, snap.Volume) {
		return true
	}

	// A worker that has the live volume controls the data anyway.
	own := instanceOn(backupHost, snap.Volume)
	return own.lineage() == lineageOf(snap) && own.MovedTo == "" && v.isTrustedInstance(own)
}

// isChosenBackupHost reports whether a host is a manager, or the worker that the user has named in a volume's schedule.
func (v *view) isChosenBackupHost(host object.Node, name string) bool {
	sched := v.schedules[name]
	return !host.Worker || (sched != nil && sched.BackupHost == host.ID)
}

// isOnChosenHost reports whether a snapshot is out of the reach of a worker that merely has the volume. Only such a snapshot leads back to
// the time before a break-in there.
func (v *view) isOnChosenHost(snap object.Snapshot) bool {
	return v.isChosenBackupHost(v.nodeByName(snap.Host), snap.Volume)
}

// trustedSnapshotsOf returns a volume's trusted snapshots, the newest first.
func (v *view) trustedSnapshotsOf(l lineage) []object.Snapshot {
	return v.snapshotsWhere(func(backupHost object.Node, snap object.Snapshot) bool {
		return l.has(snap.Volume, snap.InstanceID) && v.isTrustedSnapshot(backupHost, snap)
	})
}

// checkBackupHost returns an error if a snapshot would bring a volume's data to a worker on which its services must not run.
func (v *view) checkBackupHost(backupHost object.Node, inst instance) error {
	if !backupHost.Worker || backupHost.ID == inst.node.ID {
		return nil
	}
	if service := v.serviceForbiddingCopies(backupHost, v.bindingsOf(inst.lineage())); service != nil {
		return apierror.Forbidden("it is a worker, and the constraints of service %s keep volume %s from it: choose another host",
			service.Spec.Name, inst.Name)
	}
	return nil
}

// serviceForbiddingCopies returns the first of the bindings' services whose constraints keep snapshots from a worker, or nil.
func (v *view) serviceForbiddingCopies(worker object.Node, bindings []*object.Binding) *object.Service {
	return v.serviceExcludedFrom(worker, xslices.Filter(bindings, func(b *object.Binding) bool { return !v.isKeptAtDirectory(b.Service) }))
}

// isKeptAtDirectory reports whether a service's only constraint is the one that a deploy adds for a bind mount with copies. That
// says where the directory is, and not whom the user trusts.
func (v *view) isKeptAtDirectory(name string) bool {
	service := v.Services[name]
	return service != nil && volumebinding.PinnedHost(service.Spec) != "" && service.Options.HasBindVolume
}

// serviceExcludedFrom returns the first of the bindings' services whose placement constraints exclude a node, or nil.
func (v *view) serviceExcludedFrom(node object.Node, bindings []*object.Binding) *object.Service {
	for _, binding := range bindings {
		service := v.Services[binding.Service]
		if service != nil && len(transfer.UnmetConstraints(service.Spec.TaskTemplate.Placement, node)) > 0 {
			return service
		}
	}
	return nil
}
