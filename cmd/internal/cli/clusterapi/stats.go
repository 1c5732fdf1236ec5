package clusterapi

import (
	"context"
	"net/http"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
)

// Stats returns the use of resources over a period.
func (c *Client) Stats(ctx context.Context, req api.StatsRequest) (api.Stats, error) {
	return call(ctx, c, endpoint.ClusterStats, noName, req)
}

// Exits lists the replicas' exits that nobody has asked for.
func (c *Client) Exits(ctx context.Context, req api.ExitsRequest) (api.ExitHistory, error) {
	return call(ctx, c, endpoint.ClusterExits, noName, req)
}

// Transport returns the client's connection to the daemon, for requests that are no calls of the API.
func Transport(c *Client) http.RoundTripper { return c.http.Transport }
