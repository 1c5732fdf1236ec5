package clusterapi

import (
	"context"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
)

// LogUsage lists the sizes of the host's logs, the largest first.
func (c *Client) LogUsage(ctx context.Context) ([]api.LogUsage, error) {
	return call(ctx, c, endpoint.LogUsage, noName, api.None{})
}

// DataUsage lists the sizes of the host's other data.
func (c *Client) DataUsage(ctx context.Context) ([]api.DataUsage, error) {
	return call(ctx, c, endpoint.DataUsage, noName, api.None{})
}

// ReclaimSpace has the host delete its build cache and the images of old releases.
func (c *Client) ReclaimSpace(ctx context.Context) (api.ReclaimedSpace, error) {
	return call(ctx, c, endpoint.ReclaimSpace, noName, api.None{})
}
