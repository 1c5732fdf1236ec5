package networks

import (
	"context"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/netdriver"
)

// Recreate creates a global network from its record in an off-site backup, unless the cluster already has that network.
// An overlay keeps its subnets, except any that overlap a host's route or another network.
func (g *Global) Recreate(ctx context.Context, record []byte) error {
	n := &catalog.Network{}
	if err := json.Unmarshal(record, n); err != nil {
		return fmt.Errorf("read a network's record: %w", err)
	}
	others, _, err := g.catalog.Global(ctx, store.ReadFromLeader)
	if err != nil {
		return err
	}
	// The services would start on a network on which they all reach each other.
	lacksHubs := func(o *catalog.Network) bool {
		return o.Name == n.Name && len(n.Hubs) > 0 && !slices.Equal(o.Hubs, n.Hubs)
	}
	if slices.ContainsFunc(others, lacksHubs) {
		return apierror.Conflict("network %s exists without the hubs that it has in the backup: first run minictl network rm %[1]s", n.Name)
	}
	exists := slices.ContainsFunc(others, func(o *catalog.Network) bool { return o.Name == n.Name || (o.Ingress && n.Ingress) })
	if exists || n.Edge { // the leader creates the edge network with the first route
		return nil
	}

	routes, err := g.routes.clusterRoutes()
	if err != nil {
		return err
	}
	var taken []netip.Prefix
	for _, route := range routes {
		taken = append(taken, route.Prefix)
	}
	for _, other := range append(others, g.catalog.Local()...) {
		for _, subnet := range other.Subnets {
			taken = append(taken, subnet.Prefix)
		}
	}
	n.Subnets = slices.DeleteFunc(n.Subnets, func(subnet netdriver.Subnet) bool {
		return n.Driver == netdriver.TypeOverlay && slices.ContainsFunc(taken, subnet.Overlaps)
	})

	if err := g.Create(ctx, n); err != nil {
		return fmt.Errorf("network %s: %w", n.Name, err)
	}
	return nil
}
