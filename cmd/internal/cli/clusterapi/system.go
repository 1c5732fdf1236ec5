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
