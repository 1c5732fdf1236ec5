package snapshot

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/runtime/volume"
)

// restorePlan says which snapshot is restored on which host.
type restorePlan struct {
	view *view // the cluster as it was when the plan was made

	snapshot   object.Snapshot
	names      []string           // of the volumes to be restored, sorted
	lineages   map[string]lineage // by name
	backupHost object.Node        // stores the snapshot
	archives   *Archives          // set if the data comes from an off-site backup instead
	// currentHost has the data that the restore replaces. It may be down or have left the cluster. It is zero if there is no such data.
	currentHost object.Node
	target      object.Node // gets the restored volumes
	notes       []string    // see transfer.CheckDestination
	newName     string      // if set, the one volume in names is restored beside the present data; see restoreas.go
}

func (p restorePlan) isInPlace() bool { return p.target.ID == p.currentHost.ID }

// affectedBindings selects the bindings that tie replicas to the volumes which the restore replaces.
func (p restorePlan) affectedBindings(all []*object.Binding) []*object.Binding {
	return xslices.Filter(all, func(b *object.Binding) bool { return b.Node == p.currentHost.ID && slices.Contains(p.names, b.Volume) })
}

// affectedReplicas returns the replicas of existing services that a restore rebinds.
func (p restorePlan) affectedReplicas() []object.Replica {
	var replicas []object.Replica
	for _, binding := range p.affectedBindings(p.view.Bindings) {
		if p.view.Services[binding.Service] != nil && !slices.Contains(replicas, binding.Replica) {
			replicas = append(replicas, binding.Replica)
		}
	}
	return replicas
}

// restartedReplicas is affectedReplicas, and those that only write to a restored directory by its path.
func (p restorePlan) restartedReplicas() []object.Replica {
	replicas := p.affectedReplicas()
	for _, b := range p.view.Directories {
		isRestored := b.Node == p.currentHost.ID && p.restoresPath(b.Volume)
		if isRestored && p.view.Services[b.Service] != nil && !slices.Contains(replicas, b.Replica) {
			replicas = append(replicas, b.Replica)
		}
	}
	return replicas
}

// restoresPath reports whether a path is, or lies in, a directory that the plan restores.
func (p restorePlan) restoresPath(source string) bool {
	return slices.ContainsFunc(p.names, func(name string) bool {
		dir := p.view.directoryOf(name)
		return dir != "" && isWithin(source, dir)
	})
}

// serviceSpecs returns the specs of the cluster's services.
func serviceSpecs(services map[string]*object.Service) (specs []swarm.ServiceSpec) {
	for _, service := range services {
		specs = append(specs, service.Spec)
	}
	return specs
}

// VolumeRestorePlan says what a restore would do, so that the user can confirm it. It changes nothing.
func (c *Coordinator) VolumeRestorePlan(ctx context.Context, req api.VolumeRestoreRequest) (api.VolumeRestorePlan, error) {
	plan, err := c.planRestore(ctx, req)
	if err != nil {
		return api.VolumeRestorePlan{}, err
	}

	result := plan.describe()
	if !req.NamesOne() {
		result.Alternative = plan.view.alternativeTo(plan.snapshot)
	}
	for _, snap := range plan.view.unreachableSnapshotsOf(lineageOf(plan.snapshot)) {
		if req.LostID != "" && snap.Number > plan.snapshot.Number {
			result.Notes = append(result.Notes, snap.Host+" has a newer copy, but does not answer.")
		}
	}
	return result, nil
}

func (p restorePlan) describe() api.VolumeRestorePlan {
	return api.VolumeRestorePlan{
		Copy:     p.snapshot.VolumeCopy,
		To:       p.target.Name(),
		As:       p.newName,
		Notes:    p.notes,
		Home:     p.currentHost.Name(),
		HomeDown: p.currentHost.ID != "" && !transfer.IsUp(p.currentHost),
		Lost:     max(0, time.Since(p.snapshot.Time)),
		Replicas: transfer.ReplicaNames(xslices.Filter(p.restartedReplicas(), p.view.ShouldRun)),
	}
}

// planRestore chooses the snapshot and the target, and returns an error if the restore must not begin.
func (c *Coordinator) planRestore(ctx context.Context, req api.VolumeRestoreRequest) (restorePlan, error) {
	chooser, err := c.loadChooser(ctx, req.CopyRef, store.ReadFromLeader)
	if err != nil {
		return restorePlan{}, err
	}

	plan := restorePlan{view: chooser.view}
	if req.LostID != "" {
		plan.snapshot, err = chooser.newestOfLost(newLineage(req.Volume, req.LostID))
	} else {
		plan.snapshot, err = chooser.chooseSnapshot()
	}
	if err != nil {
		return plan, err
	}
	// HasBind does not say which volume of a snapshot is the directory.
	restoresBind := plan.snapshot.HasBind && (!req.Only || len(plan.snapshot.With) == 0)
	if req.Only {
		plan.snapshot.With = nil
		plan.snapshot.TotalSize = plan.snapshot.Size
	}
	plan.names = append([]string{plan.snapshot.Volume}, plan.snapshot.With...)
	slices.Sort(plan.names)
	plan.backupHost = chooser.view.nodeByName(plan.snapshot.Host)
	plan.lineages, err = c.loadLineages(ctx, plan)
	if err != nil {
		return plan, err
	}
	plan, err = c.completePlan(ctx, plan, req)
	if err == nil && restoresBind && req.As == "" {
		err = plan.checkBindHasDirectory()
	}
	return plan, err
}

// completePlan chooses the target for a plan that has its snapshot.
func (c *Coordinator) completePlan(ctx context.Context, plan restorePlan, req api.VolumeRestoreRequest) (restorePlan, error) {
	if req.As != "" {
		return c.completePlanAs(ctx, plan, req)
	}
	if err := c.views.LoadTasks(ctx, &plan.view.View); err != nil {
		return plan, c.cfg.Explain("find the replicas that use volumes", err)
	}
	namedTarget, err := c.resolveNode(ctx, plan.view, req.To)
	if err != nil {
		return plan, err
	}

	plan.currentHost = plan.view.findCurrentHost(plan.snapshot)
	for _, name := range plan.snapshot.With {
		// Once a directory's host has left the cluster, only the volumes that were copied with it show where the data was.
		if bindings := plan.view.bindingsOf(plan.lineages[name]); len(bindings) > 0 && plan.currentHost.ID == "" {
			plan.currentHost = plan.view.hostOfBinding(bindings[0])
		}
	}
	if err := c.awaitOldServerGone(ctx, plan); err != nil {
		return plan, err
	}
	if err := plan.checkOtherVolumes(); err != nil {
		return plan, err
	}

	candidates := []object.Node{namedTarget}
	if req.To == "" {
		candidates = plan.targetCandidates()
	}
	plan, err = c.chooseTarget(ctx, plan, candidates)
	if err != nil {
		return plan, err
	}

	if req.With != nil && !slices.Equal(req.With, plan.snapshot.With) {
		return plan, apierror.Conflict("the copy on %s now has other volumes than those that were confirmed", plan.backupHost.Name())
	}
	if transfer.IsUp(plan.currentHost) {
		if _, err := callHost(ctx, c, callCheckContainers, plan.currentHost, plan.names); err != nil {
			return plan, fmt.Errorf("cannot replace %s on %s: %w", commaList(plan.names), plan.currentHost.Name(), err)
		}
	}
	return plan, nil
}

// loadLineages asks the backup host which volumes were copied together with the requested one.
func (c *Coordinator) loadLineages(ctx context.Context, plan restorePlan) (map[string]lineage, error) {
	lineages := map[string]lineage{plan.snapshot.Volume: lineageOf(plan.snapshot)}
	for _, leftover := range plan.view.leftoversOf(plan.snapshot) {
		if slices.Contains(plan.names, leftover.Name) {
			lineages[leftover.Name] = newLineage(leftover.Name, leftover.ID)
		}
	}
	for _, name := range plan.snapshot.With {
		storage, err := c.listStorage(ctx, plan.backupHost, name)
		if err != nil {
			return nil, err
		}
		for _, snap := range storage.Snapshots {
			if snap.ID == plan.snapshot.ID {
				lineages[name] = lineageOf(snap)
			}
		}
	}
	return lineages, nil
}

// checkOtherVolumes refuses to take a volume out of service that only shares its name with one in the snapshot. The source, which may
// be a worker, has chosen those names.
func (p restorePlan) checkOtherVolumes() error {
	host := p.currentHost
	group := p.view.volumeGroup(instanceOn(host, p.snapshot.Volume))
	isSourceKnown := !p.backupHost.Worker || p.backupHost.ID == host.ID
	wasTakenThere := isSourceKnown && p.snapshot.Source == host.Name()

	for _, name := range p.snapshot.With {
		// A volume that was removed and created again has another lineage, but the same replica or host.
		isSuccessor := slices.Contains(group, name) || wasTakenThere
		if p.hasUnrelatedVolume(host, name) && !isSuccessor {
			return apierror.Conflict("cannot restore %s: %s has another volume named %s; add --only to restore %s alone",
				commaList(p.names), host.Name(), name, p.snapshot.Volume)
		}
	}
	return nil
}

// hasUnrelatedVolume reports whether a host has a live volume of that name, of another lineage than the one in the snapshot.
func (p restorePlan) hasUnrelatedVolume(host object.Node, name string) bool {
	return transfer.HasLiveVolume(host, name) && instanceOn(host, name).lineage() != p.lineages[name]
}

// findCurrentHost returns the host of the data that a snapshot would replace, or the zero Node.
func (v *view) findCurrentHost(snap object.Snapshot) object.Node {
	// Usually a replica is bound to the volume of which the snapshot was taken.
	if bindings := v.bindingsOf(lineageOf(snap)); len(bindings) > 0 {
		return v.hostOfBinding(bindings[0])
	}

	// Replicas may be bound to another volume of that name, which has taken its place. That counts only if all are on one host.
	sameName := xslices.Filter(v.Bindings, func(b *object.Binding) bool { return b.Volume == snap.Volume })
	deployed := xslices.Filter(sameName, func(b *object.Binding) bool { return v.Services[b.Service] != nil })
	if areOnOneHost(deployed) {
		return v.hostOfBinding(deployed[0])
	}

	// The volume may exist without replicas. Earlier restores may have left several generations of it: take the latest.
	generations := xslices.Filter(v.instances(), func(inst instance) bool { return inst.lineage() == lineageOf(snap) })
	if areOnOneHost(sameName) {
		// A lost host cannot retire the volume that a restore has replaced. No replica will return to that one.
		generations = slices.DeleteFunc(generations, v.hasSnapshotOfSuccessor)
	}
	if len(generations) > 0 {
		return slices.MaxFunc(generations, func(a, b instance) int { return volume.CompareGenerations(a.ID, b.ID) }).node
	}

	// After compose down, the next deploy returns to the volume that its replicas were bound to.
	if areOnOneHost(sameName) {
		return v.hostOfBinding(sameName[0])
	}

	// The volume may have been removed and created again on the host where the snapshot was taken.
	for _, inst := range v.instances() {
		if inst.Name == snap.Volume && inst.node.Name() == snap.Source {
			return inst.node
		}
	}
	return object.Node{}
}

// hasSnapshotOfSuccessor reports whether a manager stores a snapshot of a later generation of a volume.
func (v *view) hasSnapshotOfSuccessor(inst instance) bool {
	return slices.ContainsFunc(v.trustedSnapshotsOf(inst.lineage()), func(snap object.Snapshot) bool {
		return !v.nodeByName(snap.Host).Worker && volume.Supersedes(snap.InstanceID, inst.ID)
	})
}

func areOnOneHost(bindings []*object.Binding) bool {
	return len(bindings) > 0 && !slices.ContainsFunc(bindings, func(b *object.Binding) bool { return b.Node != bindings[0].Node })
}

func (v *view) hostOfBinding(binding *object.Binding) object.Node {
	host := v.Node(binding.Node)
	if !v.HasNode(binding.Node) {
		// The host has left the cluster, but the binding remembers its name.
		host.Description.Hostname = binding.Host
	}
	return host
}
