package members

import (
	"context"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// checkLastHost refuses to let the last host leave with objects that users have created. An external store keeps them.
func (ms *Members) checkLastHost(ctx context.Context) error {
	if len(ms.cfg.Cluster.Members()) > 1 || ms.cfg.Cluster.ExternalStore() != "" {
		return nil
	}

	objects, err := ms.cfg.LocalStore.Kinds().Contents(ctx, ms.cfg.LocalStore.Store())
	objects = slices.DeleteFunc(objects, func(o kinds.Object) bool { return o.Ingress })
	if err != nil || len(objects) == 0 {
		return err
	}

	what, commands := kinds.Describe(objects)
	return apierror.New(errdefs.ErrFailedPrecondition, "this host is the last one of its cluster, whose %s would be lost.\n"+
		"Add --force to remove them and stop their containers, or remove them first:\n    %s", what, commands)
}

// checkNoData refuses to part with a host whose volumes replicas are bound to, since they could run nowhere else. A global
// service's replica goes with its host.
func (ms *Members) checkNoData(ctx context.Context, n cluster.Node) error {
	bindings, directories, err := object.BindingsByKind(ctx, ms.cfg.LocalStore.Store(), false)
	if err != nil {
		return err
	}

	services, err := object.Services(ctx, ms.cfg.LocalStore.Store(), false)
	if err != nil {
		return err
	}

	bindings = slices.DeleteFunc(bindings, func(b *object.Binding) bool {
		deployed := slices.ContainsFunc(services, func(s *object.Service) bool { return s.Spec.Name == b.Service })
		return !deployed || b.Node != string(n.ID) || b.ID == "" || b.Global != ""
	})
	if len(bindings) == 0 {
		return checkNoDirectories(n, directories, services)
	}

	// A host that leaves by itself is up. Another host is checked only while it is down, when its data cannot be moved.
	if self := ms.cfg.Cluster.Self(); n.ID == self.ID {
		return errLeavingWithData(self, bindings)
	}
	if !isAnyMounted(n, bindings, services) {
		return errDownWithFormerData(n, bindings)
	}
	return errDownWithData(n, bindings)
}

// checkNoDirectories is checkNoData for the sources of bind mounts.
func checkNoDirectories(n cluster.Node, directories []*object.Binding, services []*object.Service) error {
	host := object.Node{Node: swarm.Node{ID: string(n.ID), Description: swarm.NodeDescription{Hostname: n.Name}}}
	table := volumebinding.New(volumebinding.State{Services: services, Nodes: []object.Node{host}, Bindings: directories})
	needed := slices.DeleteFunc(table.All(), func(b *object.Binding) bool { return b.Node != host.ID || !table.IsNeeded(b) })
	if len(needed) == 0 {
		return nil
	}

	replicas, paths := boundNames(needed)
	return apierror.New(errdefs.ErrFailedPrecondition, "%s has the data of %s, in %s.\nBring that to other hosts first, from a manager:\n"+
		"    minictl node evacuate %[1]s\nOr add --force. The replicas then wait", n.Name, strings.Join(replicas, ", "), strings.Join(paths, ", "))
}

// isAnyMounted reports whether a service still mounts the volume of one of a host's bindings. An evacuation restores only those.
func isAnyMounted(n cluster.Node, bindings []*object.Binding, services []*object.Service) bool {
	host := object.Node{Node: swarm.Node{ID: string(n.ID), Description: swarm.NodeDescription{Hostname: n.Name}}}
	return slices.ContainsFunc(bindings, func(b *object.Binding) bool {
		return slices.ContainsFunc(services, func(s *object.Service) bool {
			return s.Spec.Name == b.Service && volumebinding.Names(s, host, b.Volume)
		})
	})
}

func errDownWithFormerData(n cluster.Node, bindings []*object.Binding) error {
	replicas, volumes := boundNames(bindings)
	return apierror.New(errdefs.ErrFailedPrecondition, "%s is down, and has the former data of %s, in %s.\n"+
		"Only a rollback would mount that again. If you do not need it, run:\n    minictl node rm --force %[1]s",
		n.Name, strings.Join(replicas, ", "), strings.Join(volumes, ", "))
}

// errLeavingWithData advises one command that moves all volumes, since a replica's must move together.
func errLeavingWithData(self cluster.Node, bindings []*object.Binding) error {
	where := ""
	if self.IsWorker() {
		where = ", from a manager"
	}

	replicas, volumes := boundNames(bindings)
	return apierror.New(errdefs.ErrFailedPrecondition, "%s has the data of %s.\nMove the data first, while that host is up%s:\n"+
		"    minictl volume move --from %[1]s %[4]s HOST\n"+
		"Or add --force. The replicas then wait for one of these:\n"+
		"    minictl volume restore VOLUME\n    minictl service bind SERVICE HOST",
		self.Name, strings.Join(replicas, ", "), where, strings.Join(volumes, " "))
}

func errDownWithData(n cluster.Node, bindings []*object.Binding) error {
	replicas, _ := boundNames(bindings)
	return apierror.New(errdefs.ErrFailedPrecondition, "%s is down, and has the data of %s.\n"+
		"Bring that to other hosts first. If you can start %[1]s again before you do, nothing is lost:\n"+
		"    minictl node evacuate %[1]s\n"+
		"Or add --force. The replicas then wait for that command", n.Name, strings.Join(replicas, ", "))
}

// boundNames returns the sorted names of the bindings' replicas and volumes, each once.
func boundNames(bindings []*object.Binding) (replicas, volumes []string) {
	for _, b := range bindings {
		replicas = append(replicas, b.String())
		volumes = append(volumes, b.Volume)
	}
	slices.Sort(replicas)
	slices.Sort(volumes)
	return slices.Compact(replicas), slices.Compact(volumes)
}
