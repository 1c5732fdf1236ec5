package move

import (
	"cmp"
	"maps"
	"path"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// The directory of a bind mount cannot be moved. But it ties replicas to its host, so an evacuation must know it, and can restore its
// copies like a volume's.

// withDirectories adds a node's directories to the groups of its volumes. Groups that share a directory or a replica become one.
func (v *view) withDirectories(groups []api.BoundVolumes, nodeID string) []api.BoundVolumes {
	table := volumebinding.New(volumebinding.State{Services: slices.Collect(maps.Values(v.Services)), Nodes: v.Nodes, Bindings: v.Directories})
	var systemPaths []*object.Binding
	for _, binding := range table.All() {
		if binding.Node != nodeID || !table.IsNeeded(binding) {
			continue
		}
		if volumebinding.IsToSystemPath(binding) {
			systemPaths = append(systemPaths, binding)
			continue
		}

		name, id := v.volumeFor(binding)
		merged := api.BoundVolumes{
			Host: cmp.Or(v.Node(nodeID).Name(), binding.Host), Volumes: []string{name}, Replicas: []string{binding.String()},
			IDs: map[string]string{name: id}, Device: binding.Volume, OnlyDaemonDown: v.Node(nodeID).Status.State == swarm.NodeStateUnknown,
		}
		var others []api.BoundVolumes
		for _, group := range groups {
			if slices.Contains(group.Volumes, name) || slices.Contains(group.Replicas, binding.String()) {
				merge(&merged, group)
			} else {
				others = append(others, group)
			}
		}
		v.addDestinations(&merged, nodeID)
		groups = append(others, merged)
	}

	for _, binding := range systemPaths {
		groups = v.withSystemPath(groups, binding)
	}
	return groups
}

// withSystemPath adds a binding to logs, a cache or running state to the groups. It is no volume of its group, because nothing is moved
// or restored for it. But replicas that share the path stay together, since it may hold a socket.
func (v *view) withSystemPath(groups []api.BoundVolumes, binding *object.Binding) (others []api.BoundVolumes) {
	node, replica := v.Node(binding.Node), binding.String()
	merged := api.BoundVolumes{
		Host: cmp.Or(node.Name(), binding.Host), Replicas: []string{replica}, SystemPaths: []string{binding.Volume},
		IDs: map[string]string{}, Replaces: map[string][]string{}, OnlyDaemonDown: node.Status.State == swarm.NodeStateUnknown,
	}
	if !slices.ContainsFunc(groups, func(group api.BoundVolumes) bool { return slices.Contains(group.Replicas, replica) }) {
		merged.WithoutVolumes = []string{replica}
	}
	v.addDestinations(&merged, binding.Node)

	for _, group := range groups {
		if !slices.Contains(group.SystemPaths, binding.Volume) && !slices.Contains(group.Replicas, replica) {
			others = append(others, group)
			continue
		}
		if merged.Device == "" && group.Device != "" { // its directories stay in front
			merged, group = group, merged
		}
		merge(&merged, group)
		merged.Targets = slices.DeleteFunc(merged.Targets, func(host string) bool { return !slices.Contains(group.Targets, host) })
		for host, replaced := range group.Replaces {
			if merged.Replaces != nil { // a group with directories is not moved
				merged.Replaces[host] = append(merged.Replaces[host], replaced...)
			}
		}
	}
	return append(others, merged)
}

// volumeFor returns the name and the identity of the volume through which a binding's directory, or one around it, is copied. If there is
// none, it returns the directory's path.
func (v *view) volumeFor(binding *object.Binding) (name, id string) {
	for dir := binding.Volume; dir != path.Dir(dir); dir = path.Dir(dir) {
		for _, service := range slices.Sorted(maps.Keys(v.Services)) { // any that shares the directory may have given the name
			name = api.DirectoryVolumeName(cmp.Or(v.Services[service].Spec.Labels[api.LabelStack], service), dir)
			if id = v.instanceID(binding, name); id != "" {
				return name, id
			}
		}
	}
	return binding.Volume, ""
}

// instanceID returns the identity of the named volume on a binding's host, or "". Only copies tell of a host that has left the cluster.
func (v *view) instanceID(binding *object.Binding, name string) string {
	if instance, exists := v.Node(binding.Node).Volume(name); exists {
		return instance.ID
	}

	var newest object.Snapshot
	for _, node := range v.Nodes {
		for _, snap := range node.Snapshots {
			if !node.Worker && snap.Volume == name && snap.Source == binding.Host && snap.Time.After(newest.Time) {
				newest = snap
			}
		}
	}
	return newest.InstanceID
}

// merge adds another group to one. The first's volumes stay in front, because a replica's volume is restored only to a host that has its
// directories.
func merge(group *api.BoundVolumes, other api.BoundVolumes) {
	for _, name := range other.Volumes {
		if !slices.Contains(group.Volumes, name) {
			group.Volumes = append(group.Volumes, name)
		}
	}
	group.Replicas = union(group.Replicas, other.Replicas)
	group.SystemPaths = union(group.SystemPaths, other.SystemPaths)
	group.WithoutVolumes = union(group.WithoutVolumes, other.WithoutVolumes)
	maps.Copy(group.IDs, other.IDs)
	group.HasProjectFiles = group.HasProjectFiles || other.HasProjectFiles
	group.OtherHost = cmp.Or(group.OtherHost, other.OtherHost)
}

func union(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

// addDestinations sets the hosts that suit the replicas of a group with directories, and the one that has other data of theirs already.
func (v *view) addDestinations(group *api.BoundVolumes, nodeID string) {
	var services []*object.Service
	for _, binding := range slices.Concat(v.Bindings, v.Directories) {
		if !slices.Contains(group.Replicas, binding.String()) {
			continue
		}
		services = append(services, v.Services[binding.Service])
		if binding.Node != nodeID && len(v.MountsOf(binding)) > 0 {
			group.OtherHost = binding.Host
		}
	}

	for _, isWorker := range []bool{false, true} {
		for _, node := range v.Nodes {
			suitsAll := !slices.ContainsFunc(services, func(s *object.Service) bool { return !schedule.Suits(node, s) })
			if node.ID != nodeID && node.Worker == isWorker && suitsAll {
				group.Targets = append(group.Targets, node.Name())
			}
		}
	}
}
