package networks

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/ipam"
)

const (
	// edgeBits is the edge network's prefix length, if the pools have room.
	edgeBits = 20
)

// EnsureEdge returns the ID of the edge network, which it creates if need be. It works on a witness.
func (g *Global) EnsureEdge(ctx context.Context) (id string, err error) {
	if n, err := g.catalog.Edge(ctx, false); !errdefs.IsNotFound(err) {
		return idOf(n, err)
	}
	if err := g.cluster.Require(node.FeatureRoutes, "serving routes"); err != nil {
		return "", err
	}

	n := &catalog.Network{
		ID: state.NewID(), Name: api.EdgeNetwork, Created: time.Now().UTC(), Scope: catalog.ScopeGlobal, Driver: netdriver.TypeOverlay,
		Internal: true, Edge: true,
	}
	err = g.Create(ctx, n)
	if errdefs.IsConflict(err) { // this host's copy of the store is behind, or an earlier release gave the name away
		if n, err = g.catalog.Edge(ctx, true); errdefs.IsNotFound(err) {
			err = fmt.Errorf("routes need the name %[1]s for their network, and another one has it: minictl network rm %[1]s", api.EdgeNetwork)
		}
	} else if err == nil {
		g.events.Publish(n, events.ActionCreate)
	}
	return idOf(n, err)
}

func idOf(n *catalog.Network, err error) (string, error) {
	if err != nil {
		return "", err
	}
	return n.ID, nil
}

// RemoveEdge removes the edge network, if there is one and the last proxy and replica have left it.
func (g *Global) RemoveEdge(ctx context.Context) error {
	n, err := g.catalog.Edge(ctx, false)
	if err == nil {
		err = g.remove(ctx, n)
	}

	switch {
	case errdefs.IsNotFound(err), errdefs.IsPermissionDenied(err):
		return nil
	case err == nil:
		g.events.Publish(n, events.ActionDestroy)
	}
	return err
}

// edgeBlocks returns where the edge network's subnet is looked for. It takes at most a quarter of a pool, and keeps away from the
// pool's start: there it would be in the way of subnets that users name, and hide the networks of many a site from the replicas.
func edgeBlocks(pools []ipam.Block, seed string) []ipam.Block {
	large := slices.Clone(pools)
	for i, b := range large {
		large[i].Size = max(edgeBits, min(b.Base.Bits()+2, b.Size))
	}
	return append(ipam.BlocksApart(large, seed), pools...)
}
