package snapshot

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/docker/go-units"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
	"github.com/minictl/minictl/cmd/internal/transfer"
)

// This file chooses and checks the target of a restore: the host that gets the restored volumes, and then runs their replicas.
//
// The backup host stores the snapshot, and the current host has the data that the restore replaces.

// targetCandidates returns the hosts to try if the user has named no target, the best first.
func (p restorePlan) targetCandidates() []object.Node {
	var candidates []object.Node
	add := func(node object.Node) {
		if !slices.ContainsFunc(candidates, func(other object.Node) bool { return other.ID == node.ID }) {
			candidates = append(candidates, node)
		}
	}

	if transfer.IsUp(p.currentHost) {
		add(p.currentHost)
		if p.hasVolumesOutsideSnapshot() {
			// Another target would spread a replica's volumes over two hosts, and the replica could start on neither.
			return candidates
		}
	}
	source := p.view.nodeByName(p.snapshot.Source)
	if p.currentHost.ID == "" && transfer.IsUp(source) && !source.Worker {
		// The volume no longer exists. Put it back where the snapshot was taken.
		add(source)
	}
	add(p.backupHost)

	for _, node := range p.view.Nodes {
		// A worker that has neither the volume nor the snapshot gets the data only if the user names it.
		if transfer.IsUp(node) && !node.Worker {
			add(node)
		}
	}
	return candidates
}

// hasVolumesOutsideSnapshot reports whether the replicas are also bound, on their current host, to volumes that the snapshot lacks.
func (p restorePlan) hasVolumesOutsideSnapshot() bool {
	replicas := p.affectedReplicas()
	return slices.ContainsFunc(p.view.Bindings, func(b *object.Binding) bool {
		return slices.Contains(replicas, b.Replica) && p.view.PinsToNode(b, p.currentHost.ID) && !slices.Contains(p.names, b.Volume)
	})
}

// chooseTarget gives the plan the first candidate that passes all checks, and prefers one that has the volumes' directories. If there
// is none, the error says why the first one fails.
func (c *Coordinator) chooseTarget(ctx context.Context, plan restorePlan, candidates []object.Node) (restorePlan, error) {
	var firstRefusal error
	var withNotes []restorePlan
	for _, candidate := range candidates {
		plan.target = candidate
		err := c.checkTarget(ctx, plan)
		if err == nil {
			plan.notes, err = c.checkDestinations(ctx, plan)
		}
		if err == nil && len(plan.notes) == 0 {
			return plan, nil
		}
		if err == nil {
			withNotes = append(withNotes, plan)
			continue
		}

		err = fmt.Errorf("cannot restore %s to %s: %w", commaList(plan.names), candidate.Name(), err)
		if !errdefs.IsConflict(err) {
			// Only a conflict shows that the host is unsuitable. A lost request must not send the data to another host.
			return plan, err
		}
		firstRefusal = cmp.Or(firstRefusal, err)
	}

	if len(withNotes) > 0 {
		return withNotes[0], nil
	}
	return plan, firstRefusal
}

func (c *Coordinator) checkDestinations(ctx context.Context, plan restorePlan) (notes []string, err error) {
	for _, name := range plan.names {
		if _, exists := plan.target.Volume(name); exists || plan.isInPlace() {
			continue
		}
		note, err := transfer.CheckDestination(ctx, c.cfg.Peers, plan.target, plan.view.StorageOf(name))
		if err != nil {
			return nil, err
		}
		if note != "" {
			notes = append(notes, note)
		}
	}
	return notes, nil
}

// checkTarget returns an error unless the plan's target can take the volumes and start their replicas. It changes nothing.
func (c *Coordinator) checkTarget(ctx context.Context, plan restorePlan) error {
	if !transfer.IsUp(plan.target) {
		return apierror.Unavailable("it is down: choose another host with --to")
	}
	if err := plan.checkSnapshotOrigin(); err != nil {
		return err
	}
	if err := plan.checkDirectoriesAreFree(); err != nil {
		return err
	}
	hasDirectory := slices.ContainsFunc(plan.names, func(name string) bool { return plan.view.directoryOf(name) != "" })
	if !hasDirectory && !hasRoom(plan.target, plan.snapshot) {
		return apierror.Conflict("it has %s free, and the copy has %s: make room there, or choose another host with --to",
			units.HumanSize(float64(*plan.target.Room)), units.HumanSize(float64(plan.snapshot.RestoredSize())))
	}

	bound := plan.view.BoundReplicas(plan.currentHost.ID, plan.names)
	mustStart := xslices.Filter(bound, func(r object.Replica) bool { return plan.view.Services[r.Service] != nil && plan.view.ShouldRun(r) })
	if len(mustStart) == 0 && plan.isInPlace() {
		// The data stays on its host and nothing has to start, so the services' constraints and images do not matter.
		return nil
	}

	if err := plan.checkDirectoriesTarget(); err != nil {
		return err
	}
	placement, err := plan.restorePlacement()
	if err != nil {
		return err
	}
	if !plan.isInPlace() {
		if err := plan.checkChangeOfHost(); err != nil {
			return err
		}
	}

	if len(mustStart) == 0 {
		// Nothing has to start, so even a drained host can take the volumes.
		return nil
	}
	if err := plan.view.CheckPlacement(placement); err != nil {
		return err
	}
	return c.checkRequirements(ctx, mustStart, plan)
}

// checkDirectoriesAreFree refuses a target on which another service has its data in a restored directory.
func (p restorePlan) checkDirectoriesAreFree() error {
	for _, name := range p.names {
		dir := p.view.directoryOf(name)
		if _, exists := p.target.Volume(name); exists || dir == "" || p.isInPlace() {
			continue
		}
		for _, b := range p.view.Directories {
			service := p.view.Services[b.Service]
			isInTheWay := service != nil && b.Node == p.target.ID && isWithin(b.Volume, dir)
			if isInTheWay && service.DirectoryVolume(dir) != name {
				return apierror.Conflict("service %s has its own data in %s there: choose another host, or give one of them another path",
					b.Service, b.Volume)
			}
		}
	}
	return nil
}

// checkDirectoriesTarget refuses a target on which the replicas of the restored directories could not run, if they could on another.
func (p restorePlan) checkDirectoriesTarget() error {
	bindings := p.restoredDirectories(p.view.Directories)
	service := p.view.serviceExcludedFrom(p.target, bindings)
	isAllowed := func(node object.Node) bool {
		return transfer.IsUp(node) && p.view.serviceExcludedFrom(node, bindings) == nil
	}
	if service != nil && slices.ContainsFunc(p.view.Nodes, isAllowed) {
		return apierror.Conflict("a constraint of service %s excludes it: choose another host with --to, or first run %s",
			service.Spec.Name, removeConstraintsCommand(service, p.target))
	}
	return nil
}

// checkSnapshotOrigin refuses a snapshot from a worker that could not have written to the volume itself.
func (p restorePlan) checkSnapshotOrigin() error {
	if !p.backupHost.Worker || p.backupHost.ID == p.currentHost.ID {
		return nil
	}
	if service := p.view.serviceForbiddingCopies(p.backupHost, p.affectedBindings(p.view.Bindings)); service != nil {
		return apierror.Forbidden("the copy is on a worker that the constraints of service %s exclude, so its files cannot be trusted: "+
			"check them with minictl volume export --copy", service.Spec.Name)
	}
	return nil
}

// restorePlacement returns the input of the placement check.
//
// A service's constraints, devices or architecture may fit only a host that is lost. The check then has to ignore them: the user
// changes them with a deploy, and a deploy needs the data to be restored first. If they do fit another host that is up, the error
// tells the user to choose that.
func (p restorePlan) restorePlacement() (transfer.Placement, error) {
	bindings := p.affectedBindings(p.view.Bindings)
	placement := transfer.Placement{
		Volumes: p.names,
		From:    p.currentHost.ID,
		Target:  p.target,
		// A replica's volumes may be in separate snapshots. One of them has to be restored first.
		IgnoreOtherVolumes: true,
		// A service that does not run must not keep the user from getting the data back.
		IgnoreStopped: true,
	}

	allowedHosts := xslices.Filter(p.view.Nodes, func(node object.Node) bool {
		return transfer.IsUp(node) && p.view.serviceExcludedFrom(node, bindings) == nil
	})
	if service := p.view.serviceExcludedFrom(p.target, bindings); service != nil {
		// Constraints also keep a service's data away from workers, so they are never ignored for a worker that lacks the data.
		exposesData := p.target.Worker && !p.isInPlace()
		if exposesData || len(allowedHosts) > 0 {
			return placement, apierror.Conflict("a constraint of service %s excludes it: choose another host with --to, or first run %s",
				service.Spec.Name, removeConstraintsCommand(service, p.target))
		}
		placement.IgnoreConstraints = true
		allowedHosts = xslices.Filter(p.view.Nodes, func(node object.Node) bool { return transfer.IsUp(node) && !node.Worker })
	}

	if service := serviceWithoutImageFor(p.view.Services, p.target, bindings); service != nil {
		canRunImages := func(node object.Node) bool { return serviceWithoutImageFor(p.view.Services, node, bindings) == nil }
		if slices.ContainsFunc(allowedHosts, canRunImages) {
			return placement, apierror.Conflict("the image of service %s is not for its architecture: choose another host with --to",
				service.Spec.Name)
		}
		placement.IgnorePlatform = true
	}

	hasDevices := func(node object.Node) bool { return hasDevicesFor(p.view.Services, node, bindings) }
	placement.IgnoreDevices = !slices.ContainsFunc(allowedHosts, hasDevices)
	return placement, nil
}

// hasDevicesFor reports whether a node has the GPUs and other CDI devices of all the bindings' services.
func hasDevicesFor(services map[string]*object.Service, node object.Node, bindings []*object.Binding) bool {
	return !slices.ContainsFunc(bindings, func(binding *object.Binding) bool {
		service := services[binding.Service]
		return service != nil && !node.HasDevices(service.Options.Devices)
	})
}

// serviceWithoutImageFor returns the first of the bindings' services whose image is not built for a node's architecture, or nil.
func serviceWithoutImageFor(services map[string]*object.Service, node object.Node, bindings []*object.Binding) *object.Service {
	for _, binding := range bindings {
		if service := services[binding.Service]; service != nil && schedule.Foreign(service.Spec.TaskTemplate.Placement, node) {
			return service
		}
	}
	return nil
}

// removeConstraintsCommand returns the command that lets a service run on a node.
func removeConstraintsCommand(service *object.Service, node object.Node) string {
	words := []string{"minictl service update"}
	for _, constraint := range transfer.UnmetConstraints(service.Spec.TaskTemplate.Placement, node) {
		words = append(words, "--constraint-rm '"+constraint+"'")
	}
	return strings.Join(append(words, service.Spec.Name), " ")
}

// checkChangeOfHost has the checks for a target that is not the volumes' current host.
func (p restorePlan) checkChangeOfHost() error {
	for _, binding := range p.affectedBindings(p.view.Bindings) {
		if binding.Global != "" {
			return apierror.Conflict("service %s is global, and has a volume of its own on each host: use minictl volume export --copy",
				binding.Service)
		}
	}

	for _, name := range p.names {
		// The target may have these very volumes already, as after a restore that was interrupted at its end.
		if p.hasUnrelatedVolume(p.target, name) {
			return apierror.Conflict("it has another volume named %s: remove that, or choose another host with --to", name)
		}
	}
	return nil
}

// checkRequirements asks the target whether the replicas' bind sources exist there, and whether their ports are free.
func (c *Coordinator) checkRequirements(ctx context.Context, replicas []object.Replica, plan restorePlan) error {
	target := plan.target
	for _, replica := range replicas {
		required := plan.view.Requirements(replica, target.ID)
		// The address may have been lost with its host. Only a deploy changes it, and that needs the data first.
		required.Ports = slices.DeleteFunc(slices.Clone(required.Ports), object.HostPort.HasOwnAddress)
		required.BindSources = slices.DeleteFunc(required.BindSources, func(source string) bool { return plan.restoresPath(source) })
		if len(required.BindSources) == 0 && len(required.Ports) == 0 {
			continue
		}

		result, err := callHost(ctx, c, transfer.CallPrepare, target, required)
		if err != nil {
			return err
		}
		if err := result.RefusalError(replica); err != nil {
			return err
		}
	}
	return nil
}
