package catalog

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/runtime/container"
)

// A container's spec names its networks as the user did, and a name can become ambiguous: the cluster may get a network with the
// name of this host's bridge. So the spec also has each network's ID, and its scope for the time when that ID is gone.

// PinAll calls Pin for a new container's networks. As in docker, only the start reports a network that does not exist.
func (c *Catalog) PinAll(ctx context.Context, spec *container.Spec) error {
	if len(spec.Networks) == 0 {
		return nil
	}
	all, err := c.All(ctx)
	if err != nil {
		return err
	}

	for key := range spec.Networks {
		n, err := Pick(all, key)
		if own := pinned(all, spec, key); own != nil { // the client has given the ID too
			n, err = own, nil
		}
		if errdefs.IsNotFound(err) {
			continue
		}
		if err != nil {
			return err
		}
		Pin(spec, key, n)
	}
	return nil
}

// Pin stores in a spec that one of its keys stands for n. It replaces the spec's maps, which copies of the spec share.
func Pin(spec *container.Spec, key string, n *Network) {
	set := cmp.Or(spec.Networks[key], &network.EndpointSettings{}).Copy()
	set.NetworkID = n.ID
	spec.Networks = withEntry(spec.Networks, key, set)
	spec.NetworkScopes = withEntry(spec.NetworkScopes, key, n.pinnedScope())
}

// withEntry returns a copy of m, which may be nil, in which key has the value.
func withEntry[V any](m map[string]V, key string, value V) map[string]V {
	out := make(map[string]V, len(m)+1)
	maps.Copy(out, m)
	out[key] = value
	return out
}

// pinnedScope returns the scope for a container's spec. A per-host network has a local driver, but belongs to the cluster.
func (n *Network) pinnedScope() string {
	if n.PerHost() {
		return ScopeSwarm
	}
	return n.Scope
}

// FindFor is PickFor among all networks.
func (c *Catalog) FindFor(ctx context.Context, spec *container.Spec, key string) (n *Network, err error) {
	err = c.Look(ctx, func(all []*Network) (err error) {
		n, err = PickFor(all, spec, key)
		return err
	})
	return n, err
}

// PickFor returns the network that a key of a container's spec stands for. If the network with the stored ID is gone, that is the
// one which was created again with its name and scope.
func PickFor(all []*Network, spec *container.Spec, key string) (*Network, error) {
	if n := pinned(all, spec, key); n != nil {
		return n, nil
	}

	scope, isPinned := spec.NetworkScopes[key]
	if !isPinned {
		// A host refuses a name that the cluster has. So of two networks with one name, the local one had it first.
		if i := slices.IndexFunc(all, func(n *Network) bool { return n.Name == key && n.pinnedScope() == ScopeLocal }); i >= 0 {
			return all[i], nil
		}
		return Pick(all, key)
	}

	inScope := slices.DeleteFunc(slices.Clone(all), func(n *Network) bool { return n.pinnedScope() != scope })
	n, err := Pick(inScope, key)
	if errdefs.IsNotFound(err) && slices.ContainsFunc(all, func(n *Network) bool { return n.Name == key }) {
		return nil, apierror.NotFound("network %s not found: it was removed, and the network that has its name now is of another scope; "+
			"to use that one, run `minictl network disconnect %[1]s %[2]s` and `minictl network connect %[1]s %[2]s`", key, spec.Name)
	}
	return n, err
}

// pinned returns the network with the ID that the spec has for a key, or nil.
func pinned(all []*Network, spec *container.Spec, key string) *Network {
	for _, n := range all {
		if set := spec.Networks[key]; set != nil && set.NetworkID == n.ID && n.CalledBy(key) {
			return n
		}
	}
	return nil
}
