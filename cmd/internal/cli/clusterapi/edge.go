package clusterapi

import (
	"context"
	"io"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
)

// Routes lists the routes that match f.
func (c *Client) Routes(ctx context.Context, f client.Filters) ([]api.RouteStatus, error) {
	return call(ctx, c, endpoint.RouteList, noName, api.Filters(f))
}

// Probe has hosts try their routes and published ports. The response has an element for each element of the request.
func (c *Client) Probe(ctx context.Context, request api.ProbeRequest) (api.ProbeResponse, error) {
	response, err := call(ctx, c, endpoint.Probe, noName, request)
	if err == nil && (len(response.Routes) != len(request.Routes) || len(response.Ports) != len(request.Ports)) {
		err = errdefs.ErrInternal.WithMessage("the daemon's response does not match the addresses to try")
	}
	return response, err
}

// EdgeSettings returns the cluster's settings for routes.
func (c *Client) EdgeSettings(ctx context.Context) (api.EdgeSettings, error) {
	return call(ctx, c, endpoint.EdgeSettings, noName, api.None{})
}

// EdgeUpdate replaces the settings. The daemon answers "conflict" if they have changed since their Version.
func (c *Client) EdgeUpdate(ctx context.Context, settings api.EdgeSettings) error {
	return callNoResult(ctx, c, endpoint.EdgeUpdate, noName, settings)
}

// EdgeRoot returns the root of the CA for private names, in PEM.
func (c *Client) EdgeRoot(ctx context.Context) ([]byte, error) {
	body, err := openStream(ctx, c, endpoint.EdgeRoot, noName, api.None{})
	if err != nil {
		return nil, err
	}
	defer body.Close()
	return io.ReadAll(body)
}

// RouteMaintenance begins or ends the maintenance of some routes.
func (c *Client) RouteMaintenance(ctx context.Context, request api.RouteMaintenance) error {
	return callNoResult(ctx, c, endpoint.RouteMaintenance, noName, request)
}
