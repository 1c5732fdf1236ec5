package networks

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/events"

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

// EnsureEdge returns the ID of the edge network, the overlay between the reverse proxies and the replicas of services
// with routes. It creates the network if necessary. It also works on a witness, a member that has no network drivers.
func (g *Global) EnsureEdge(ctx context.Context) (id string, err error) {
	if n, err := g.catalog.Edge(ctx, false); !errdefs.IsNotFound(err) {
		return idOf(n, err)
	}

	n := &catalog.Network{
		ID: state.NewID(), Name: api.EdgeNetwork, Created: time.Now().UTC(), Scope: catalog.ScopeGlobal, Driver: netdriver.TypeOverlay,
		Internal: true, Edge: true,
	}
	err = g.Create(ctx, n)
	if errdefs.IsConflict(err) { // this host's copy of the store is stale, or a user's network has the name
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

// RemoveEdge removes the edge network. It does nothing if the network is missing or still has endpoints.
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

// edgeBlocks returns the ranges to search for the edge network's subnet. The preferred subnet is large, but grows to at
// most a quarter of a pool. The search avoids the start of a pool, because subnets that users choose and LANs are often
// there.
func edgeBlocks(pools []ipam.Block, seed string) []ipam.Block {
	large := slices.Clone(pools)
	for i, b := range large {
		large[i].Size = max(edgeBits, min(b.Base.Bits()+2, b.Size))
	}
	return append(ipam.BlocksApart(large, seed), pools...)
}
