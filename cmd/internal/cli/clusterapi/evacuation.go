package clusterapi

import (
	"context"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
)

// Evacuation says which replicas Evacuate would move, and what work is under way.
func (c *Client) Evacuation(ctx context.Context, node string) (api.Evacuation, error) {
	return call(ctx, c, endpoint.NodeEvacuation, node, api.None{})
}

// Evacuate begins to move those replicas off a host that can start elsewhere before they stop.
func (c *Client) Evacuate(ctx context.Context, node string) error {
	return callNoResult(ctx, c, endpoint.NodeEvacuate, node, api.None{})
}
