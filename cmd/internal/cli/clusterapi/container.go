package clusterapi

import (
	"context"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
	"github.com/minictl/minictl/cmd/internal/api/forward"
)

// Forward opens a tunnel to the ports of a container.
func (c *Client) Forward(ctx context.Context, id string) (*forward.Tunnel, error) {
	conn, reader, err := upgrade(ctx, c, endpoint.ContainerForward, id, api.None{})
	if err != nil {
		return nil, err
	}
	return forward.NewTunnel(conn, reader)
}

// Replaced returns the sources of a container's binds that its host has replaced or removed since it started.
func (c *Client) Replaced(ctx context.Context, container string) ([]string, error) {
	return call(ctx, c, endpoint.ContainerReplaced, container, endpoint.ContainerReplacedRequest{})
}

// Removed returns those of Replaced that no longer exist.
func (c *Client) Removed(ctx context.Context, container string) ([]string, error) {
	return call(ctx, c, endpoint.ContainerReplaced, container, endpoint.ContainerReplacedRequest{OnlyRemoved: true})
}

// UpdateNetwork closes a network to workers' own containers, or opens it.
func (c *Client) UpdateNetwork(ctx context.Context, network string, req api.NetworkUpdateRequest) (api.NetworkUpdateResponse, error) {
	return call(ctx, c, endpoint.NetworkUpdate, network, req)
}
