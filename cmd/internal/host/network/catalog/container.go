package catalog

import (
	"context"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/runtime/container"
)

// A container's spec names its networks as the user did, and a name can become ambiguous: the cluster may get a network with the
// name of this host's bridge. So the settings of each endpoint also have the network's ID.

// Pin stores the IDs of a new container's networks in its spec. As in docker, only the start reports a network that does not exist.
func (c *Catalog) Pin(ctx context.Context, spec *container.Spec) error {
	if len(spec.Networks) == 0 {
		return nil
	}
	all, err := c.All(ctx)
	if err != nil {
		return err
	}

	for key, set := range spec.Networks {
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
		spec.Networks[key] = set.Copy()
		spec.Networks[key].NetworkID = n.ID
	}
	return nil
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
// one which was created again under its name.
func PickFor(all []*Network, spec *container.Spec, key string) (*Network, error) {
	if n := pinned(all, spec, key); n != nil {
		return n, nil
	}

	n, err := Pick(all, key)
	local := slices.IndexFunc(all, func(n *Network) bool { return n.Name == key && n.Scope == ScopeLocal })
	if err == nil || local < 0 {
		return n, err
	}

	if set := spec.Networks[key]; set != nil && set.NetworkID != "" {
		return nil, apierror.NotFound("network %s not found: it was removed, and several networks have its name now; "+
			"disconnect the container from %[1]s, and connect it to one of them by the ID from `minictl network ls`", key)
	}
	// A host refuses a name that the cluster has. So of two networks with one name, the local one had it first.
	return all[local], nil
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
