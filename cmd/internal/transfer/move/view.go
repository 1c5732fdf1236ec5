package move

import (
	"cmp"
	"context"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/runtime/volume"
)

// This file finds the source, the volumes that must move together, and the possible targets.
//
// An instance's ID identifies its data, and stays the same in a move.

// view adds the questions that a move asks to the shared view of the cluster. Its methods do no I/O.
type view struct {
	transfer.View
	// workerID is this host's ID if it is a worker. A worker sees only the part of the store that concerns it.
	workerID string
}

// loadView reads from the leader if fresh is set, and otherwise from this host's local store.
func (m *Mover) loadView(ctx context.Context, fresh bool) (*view, error) {
	ctx, cancel := context.WithTimeout(ctx, transfer.CallTimeout)
	defer cancel()

	shared, err := m.views.Load(ctx, fresh)
	if err == nil {
		err = m.views.LoadTasks(ctx, &shared)
	}
	if err != nil {
		return nil, m.cfg.Explain("find the replicas that use volumes", err)
	}

	v := &view{View: shared}
	if m.cfg.Cluster.Self().IsWorker() {
		v.workerID = m.selfID()
	}
	return v, nil
}

// findSource returns the host of the volume that a user means by a name: the only host with such a volume, or else the only one
// where replicas are bound to it.
func (v *view) findSource(name string) (object.Node, error) {
	var candidates, withReplicas []object.Node
	var hostnames []string
	for _, node := range v.Nodes {
		if !transfer.HasLiveVolume(node, name) {
			continue
		}
		candidates = append(candidates, node)
		hostnames = append(hostnames, node.Name())
		if len(v.BoundReplicas(node.ID, []string{name})) > 0 {
			withReplicas = append(withReplicas, node)
		}
	}
	if len(withReplicas) == 1 {
		candidates = withReplicas
	}

	if len(candidates) == 0 {
		return object.Node{}, v.noSourceError(name)
	}
	if len(candidates) > 1 {
		return object.Node{}, apierror.Conflict("%s each have a volume %s: choose one with --from HOST", commaList(hostnames), name)
	}
	source := candidates[0]
	if !transfer.IsUp(source) {
		return object.Node{}, apierror.Unavailable("volume %s is on %s, which is down: a move needs both hosts", name, source.Name())
	}
	if len(withReplicas) > 0 {
		return source, nil
	}

	// A replica's own volume may be lost, or given up by the source of a move and not yet taken over by the target.
	// An unrelated volume of the same name must not be taken for it.
	instance, _ := source.Volume(name)
	for _, binding := range v.Bindings {
		if binding.Volume != name || v.Services[binding.Service] == nil || binding.ID == instance.ID {
			continue
		}
		state := "is not available"
		if binding.ID == "" {
			state = "does not exist until that replica runs"
		}
		return object.Node{}, apierror.Conflict("the volume %s that %s is bound to %s: see minictl service volumes, "+
			"or move the other one of that name with --from %s", name, binding.Replica, state, source.Name())
	}
	return source, nil
}

// checkNamedSource returns the host that has a volume, for a user who has named the source with --from.
func (v *view) checkNamedSource(name string, source, target object.Node) (object.Node, error) {
	onSource, _ := v.Node(source.ID).Volume(name)
	isOnTarget := slices.Contains(v.Node(target.ID).Volumes, volume.Instance{Name: name, ID: onSource.ID})

	switch {
	case onSource.MovedTo != "" && isOnTarget:
		// The volume has made this move already, and the user repeats the command.
		return target, nil
	case !transfer.IsUp(source):
		return source, apierror.Unavailable("%s is down: a move needs both hosts", source.Name())
	case source.ID == target.ID:
		return source, apierror.Invalid("%s is both the source and the target", target.Name())
	}
	return source, nil
}

// volumeGroup returns, sorted, the named volumes of a node and all others that must move with them because they share a replica.
func (v *view) volumeGroup(nodeID string, names []string) []string {
	group := slices.Clone(names)
	replicas := v.BoundReplicas(nodeID, names)
	for _, binding := range v.Bindings {
		sharesReplica := slices.Contains(replicas, binding.Replica) && v.PinsToNode(binding, nodeID)
		if sharesReplica && !slices.Contains(group, binding.Volume) {
			group = append(group, binding.Volume)
		}
	}

	if len(group) > len(names) {
		// Further replicas may be bound to the added volumes.
		return v.volumeGroup(nodeID, group)
	}
	slices.Sort(group)
	return group
}

// boundVolumeGroups returns the volumes that tie replicas of existing services to a node. Each group takes one move.
func (v *view) boundVolumeGroups(nodeID string) []api.BoundVolumes {
	var groups []api.BoundVolumes
	var seen []string
	for _, binding := range v.Bindings {
		// Global is set for a global service, which has a volume of its own on each host. Such a volume cannot move.
		isMovable := v.PinsToNode(binding, nodeID) && binding.Global == "" && v.Services[binding.Service] != nil
		if !isMovable || slices.Contains(seen, binding.Volume) {
			continue
		}

		names := v.volumeGroup(nodeID, []string{binding.Volume})
		seen = append(seen, names...)

		replicas := slices.DeleteFunc(v.BoundReplicas(nodeID, names), func(r object.Replica) bool { return v.Services[r.Service] == nil })
		group := api.BoundVolumes{
			Host:     cmp.Or(v.Node(nodeID).Name(), binding.Host),
			Volumes:  names,
			Replicas: transfer.ReplicaNames(replicas),
			Targets:  v.possibleTargets(nodeID, names),
		}
		v.addDetails(&group, nodeID)
		groups = append(groups, group)
	}
	return v.withDirectories(groups, nodeID)
}

// addDetails adds what an evacuation must know of a group.
func (v *view) addDetails(group *api.BoundVolumes, nodeID string) {
	group.OnlyDaemonDown = v.Node(nodeID).Status.State == swarm.NodeStateUnknown
	for _, name := range group.Volumes {
		storage := v.StorageOf(name)
		group.Device = cmp.Or(group.Device, storage.Device)
		group.HasProjectFiles = group.HasProjectFiles || storage.Kind == volumebinding.ProjectFiles
	}

	group.Replaces = map[string][]string{}
	for _, target := range v.Nodes {
		if replaced := replacedLeftovers(v.Node(nodeID), target, group.Volumes); len(replaced) > 0 {
			group.Replaces[target.Name()] = replaced
		}
	}

	group.IDs = map[string]string{}
	for _, binding := range v.Bindings {
		if binding.Node == nodeID && slices.Contains(group.Volumes, binding.Volume) {
			group.IDs[binding.Volume] = cmp.Or(group.IDs[binding.Volume], binding.ID)
		} else if slices.Contains(group.Replicas, binding.String()) && len(v.MountsOf(binding)) > 0 {
			group.OtherHost = binding.Host
		}
	}
}

// possibleTargets returns the names of the hosts to which the named volumes could move.
func (v *view) possibleTargets(sourceID string, names []string) []string {
	var managers, workers []string
	for _, node := range v.Nodes {
		if _, conflicts := namesInTheWay(v.Node(sourceID), node, names); node.ID == sourceID || len(conflicts) > 0 {
			continue
		}
		if v.CheckPlacement(transfer.Placement{Volumes: names, From: sourceID, Target: node}) != nil {
			continue
		}
		if node.Worker {
			workers = append(workers, node.Name())
		} else {
			managers = append(managers, node.Name())
		}
	}
	return append(managers, workers...)
}

// namesInTheWay returns the target's volumes that keep the named ones from arriving: the leftovers that can become snapshots first,
// and the others. A volume's own earlier state is in nobody's way, because the move replaces it.
func namesInTheWay(source, target object.Node, names []string) (leftovers, conflicts []string) {
	for _, name := range names {
		arriving, _ := source.Volume(name)
		switch present, exists := target.Volume(name); {
		case !exists || present.IsEarlierStateOf(arriving.ID):
		case present.IsRemovableCopy():
			leftovers = append(leftovers, name)
		default:
			conflicts = append(conflicts, name)
		}
	}
	return leftovers, conflicts
}

// replacedLeftovers returns those of the named volumes whose earlier states on the target a move would overwrite.
func replacedLeftovers(source, target object.Node, names []string) (replaced []string) {
	for _, name := range names {
		arriving, _ := source.Volume(name)
		if present, _ := target.Volume(name); present.IsCopy() && present.IsEarlierStateOf(arriving.ID) {
			replaced = append(replaced, name)
		}
	}
	return replaced
}

// noSourceError says that no host has the volume. What an earlier move has left may be all that remains of its data.
func (v *view) noSourceError(name string) error {
	var advice string
	for _, node := range v.Nodes {
		if _, hasLeftover := node.Volume(name); hasLeftover {
			advice = ". If the volume was removed, restore the copy that a move has left:\n    minictl volume restore " + name
		}
	}
	return apierror.NotFound("no host reports a current copy of volume %s: check the name, and that its host is up%s", name, advice)
}
