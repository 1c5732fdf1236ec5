package clusterapi

import (
	"cmp"
	"context"
	"net/http"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
)

// Stats returns the use of resources over a period.
func (c *Client) Stats(ctx context.Context, req api.StatsRequest) (api.Stats, error) {
	stats, err := call(ctx, c, endpoint.ClusterStats, noName, req)
	if errdefs.IsNotFound(err) && req.Service != "" {
		_, routeErr := c.Stats(ctx, api.StatsRequest{})
		return stats, cmp.Or(routeErr, err)
	}
	if errdefs.IsNotFound(err) {
		err = errdefs.ErrNotImplemented.WithMessage("this daemon is too old to keep stats:\n    minictl cluster upgrade")
	}
	return stats, err
}

// Exits lists the replicas' exits that nobody has asked for. A daemon that predates their recording has none.
func (c *Client) Exits(ctx context.Context, req api.ExitsRequest) (api.ExitHistory, error) {
	history, err := call(ctx, c, endpoint.ClusterExits, noName, req)
	if errdefs.IsNotFound(err) {
		return api.ExitHistory{}, nil
	}
	return history, err
}

// Transport returns the client's connection to the daemon, for requests that are no calls of the API.
func Transport(c *Client) http.RoundTripper { return c.http.Transport }
