package volumebinding

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// A pin is the constraint that a deploy adds to keep a service on one host, as when several replicas share a volume.
// The user has not chosen that host. So the volumes may still be moved, and the leader then updates the pin.

const pinPrefix = "node.hostname=="

// PinTo returns the constraints that pin a service to a host.
func PinTo(host string) []string { return []string{pinPrefix + host} }

// PinnedHost returns the host that a service's only constraint names, or "".
func PinnedHost(spec swarm.ServiceSpec) string {
	placement := spec.TaskTemplate.Placement
	if placement == nil || len(placement.Constraints) != 1 || !strings.HasPrefix(placement.Constraints[0], pinPrefix) {
		return ""
	}
	return strings.TrimPrefix(placement.Constraints[0], pinPrefix)
}

// WhyPinStays returns why a service that is tied to one host cannot move, or "" if it can. release is the currently
// deployed version of the service's stack. nodes only affect the advice.
func WhyPinStays(s *object.Service, release *object.Release, nodes []object.Node) string {
	recorded := release.Service(s.Spec.Name)
	// Only a constraint that a deploy has added may change. HasGivenConstraints means that the user wrote it.
	if recorded == nil || recorded.HasGivenConstraints || PinnedHost(recorded.Spec) == "" || PinnedHost(s.Spec) == "" {
		return "its own constraints or its image suit no other host: change that"
	}

	const cure = ". Prepare another host, and run minictl deploy --home HOST"
	// The pin follows the directories that bind the service, as it follows its volumes.
	bound := Directories(Example(s, 1), object.Node{})
	paths := slices.DeleteFunc(StorageOfKind(HostPath, s), func(p Storage) bool { return slices.Contains(bound, path.Clean(p.Source)) })
	if len(paths) > 0 {
		return describeHostPaths(s, paths, nodes) + cure
	}
	hasAddress := slices.ContainsFunc(s.Options.Ports, object.HostPort.HasOwnAddress)
	if hasAddress || (s.Options.Run != nil && len(s.Options.Run.HostConfig.Devices) > 0) {
		return "it needs an address or a device of that host" + cure
	}
	return ""
}

// describeHostPaths says which of a service's bind mounts have copies, and how to bring those to another host. Without that step, the
// service would start there with an empty directory.
func describeHostPaths(s *object.Service, paths []Storage, nodes []object.Node) string {
	var sentences, described []string
	isHostUp := slices.ContainsFunc(nodes, func(n object.Node) bool {
		return n.Name() == PinnedHost(s.Spec) && n.Status.State == swarm.NodeStateReady
	})
	for _, mounted := range paths {
		name := copiedDirectoryVolume(s, mounted.Source, nodes)
		if name == "" || slices.Contains(described, name) {
			continue
		}
		described = append(described, name)
		restore := "run minictl volume restore " + name + " --to HOST"
		if isHostUp {
			restore = "stop the service, run minictl volume copy " + name + ", and " + restore
		}
		sentences = append(sentences, fmt.Sprintf(". For the files of %s, %s", mounted.Source, restore))
	}

	if len(sentences) == 0 {
		return "it mounts " + paths[0].Source + ", which has no copies"
	}
	return "it mounts " + paths[0].Source + strings.Join(sentences, "")
}

// copiedDirectoryVolume returns the volume through which a path or a directory around it has been copied, or "".
func copiedDirectoryVolume(s *object.Service, source string, nodes []object.Node) string {
	for dir := path.Clean(source); dir != path.Dir(dir); dir = path.Dir(dir) {
		name := api.DirectoryVolumeName(cmp.Or(s.Spec.Labels[api.LabelStack], s.Spec.Name), dir)
		for _, n := range nodes {
			if slices.ContainsFunc(n.Snapshots, func(snap object.Snapshot) bool { return snap.Volume == name }) {
				return name
			}
		}
	}
	return ""
}

// WithoutPin returns a copy of s without its pin, for checking whether another host suits the service. It returns s
// itself if there is no pin, or the pin must stay.
func WithoutPin(ctx context.Context, st store.Store, s *object.Service) *object.Service {
	if PinnedHost(s.Spec) == "" || WhyPinStays(s, object.LocalRelease(ctx, st, s.Spec.Labels[api.LabelStack]), nil) != "" {
		return s
	}
	unpinned := *s
	unpinned.Spec = api.CloneSpec(s.Spec)
	unpinned.Spec.TaskTemplate.Placement.Constraints = nil
	return &unpinned
}

// DataHosts returns the names of the hosts with the volumes and directories that a service is bound to.
func (tb *Table) DataHosts(service string) []string {
	return tb.dataHosts(map[string]bool{service: true})[service]
}

// DataHostsOf returns the DataHosts of several services, by their names.
func (tb *Table) DataHostsOf(services []*object.Service) map[string][]string {
	names := map[string]bool{}
	for _, s := range services {
		names[s.Spec.Name] = true
	}
	return tb.dataHosts(names)
}

func (tb *Table) dataHosts(services map[string]bool) map[string][]string {
	var theirs []*object.Binding
	for replica, bindings := range tb.bindings {
		if services[replica.Service] {
			theirs = append(theirs, bindings...)
		}
	}
	slices.SortFunc(theirs, byKey)

	hosts := map[string][]string{}
	for _, b := range theirs {
		host := cmp.Or(tb.members[b.Node].Name(), b.Host)
		if !slices.Contains(hosts[b.Service], host) && tb.mounted(b) {
			hosts[b.Service] = append(hosts[b.Service], host)
		}
	}
	return hosts
}
