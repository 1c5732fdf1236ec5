package planning

import (
	"slices"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
)

// leftoverSpecs returns the specs that a stack's record keeps after the stack is removed, so that a later deploy can
// find the data that the services have left in host directories. The cluster tracks where volumes are, but has no other
// record of such directories. The specs are cut down to names, labels, mode, placement and mounts.
//
// release is the stack's last successfully deployed version, or nil. earlier holds the specs that an earlier removal has kept.
func leftoverSpecs(release *api.ReleaseSpec, earlier []swarm.ServiceSpec) []swarm.ServiceSpec {
	// An earlier spec is outdated if its service has been deployed again since.
	specs := xslices.Filter(earlier, func(spec swarm.ServiceSpec) bool { return release.Service(spec.Name) == nil })
	if release == nil {
		return specs
	}

	for _, service := range release.Services {
		task := service.Spec.TaskTemplate

		// Without placement constraints, the spec would not say which hosts have the data.
		isConstrained := task.Placement != nil && len(task.Placement.Constraints) > 0
		if !isConstrained || !slices.ContainsFunc(task.ContainerSpec.Mounts, writesToHostPath) {
			continue
		}

		specs = append(specs, swarm.ServiceSpec{
			Annotations: service.Spec.Annotations,
			Mode:        service.Spec.Mode,
			TaskTemplate: swarm.TaskSpec{
				Placement:     task.Placement,
				ContainerSpec: &swarm.ContainerSpec{Mounts: task.ContainerSpec.Mounts},
			},
		})
	}
	return specs
}

// writesToHostPath reports whether a mount stores data in a directory or on a device of its host: either as a bind mount,
// or as a volume with driver options that point there.
func writesToHostPath(m mount.Mount) bool {
	s := storage{Mount: m}
	return !s.ReadOnly && s.isPersistent() && s.isHostLocal() && !s.isPlainVolume()
}

// RemovalTxn returns the transaction that deletes a stack's history. If forgetSite is set, the transaction also forgets
// the hosts and folders in which the stack has left data, and whose data that is.
func RemovalTxn(h *records.History, forgetSite bool) (store.Txn, error) {
	recordOp := store.Op{Key: object.KeyStack + h.Name, Delete: true}

	leftovers := leftoverSpecs(h.LastDeployedSpec(), h.Left)
	leavesDataOnHosts := h.WritesHostPaths || len(leftovers) > 0
	if (leavesDataOnHosts || leavesVolumes(h)) && !forgetSite {
		site := api.StackSite{Source: h.Source, Repository: h.Repository}
		if leavesDataOnHosts {
			// Nothing else in the cluster knows of data in host directories, so keep its location.
			site = h.StackSite
		}
		var err error
		recordOp, err = object.Put(recordOp.Key, api.Stack{Name: h.Name, StackSite: site, Left: leftovers})
		if err != nil {
			return store.Txn{}, err
		}
	}

	ops := []store.Op{recordOp, {Key: records.KeyRolloutPlan + h.Name, Delete: true}}
	for _, release := range h.Releases {
		ops = append(ops, store.Op{Key: object.ReleaseKey(h.Name, release.Number), Delete: true})
	}
	return store.Txn{If: []store.Cond{h.IfUnchanged()}, Then: ops}, nil
}
