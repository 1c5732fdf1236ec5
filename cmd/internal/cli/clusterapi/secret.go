package clusterapi

import (
	"context"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
)

// Replace gives a secret or a config, as noun says, new content. The cluster updates the services that use it.
func (c *Client) Replace(ctx context.Context, noun, name string, data []byte) (api.Replacement, error) {
	req := api.ReplaceRequest{Data: data}
	if noun == "config" {
		return call(ctx, c, endpoint.ConfigReplace, name, req)
	}
	return call(ctx, c, endpoint.SecretReplace, name, req)
}

// Replacement returns how far the latest Replace has come.
func (c *Client) Replacement(ctx context.Context, noun, name string) (api.Replacement, error) {
	if noun == "config" {
		return call(ctx, c, endpoint.ConfigReplacement, name, api.None{})
	}
	return call(ctx, c, endpoint.SecretReplacement, name, api.None{})
}
