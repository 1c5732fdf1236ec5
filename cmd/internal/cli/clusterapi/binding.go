package clusterapi

import (
	"context"
	"net/http"
	"net/url"

	"github.com/minictl/minictl/cmd/internal/api"
)

// Bindings lists the volumes that the replicas of the given services, or of all, are bound to.
func (c *Client) Bindings(ctx context.Context, services []string) (out []api.Binding, err error) {
	err = c.do(ctx, http.MethodGet, "/cluster/bindings", url.Values{"service": services}, nil, &out)
	return out, err
}

// Bind binds a replica to a host's volumes.
func (c *Client) Bind(ctx context.Context, service string, req api.BindRequest) (out []api.Binding, err error) {
	err = c.do(ctx, http.MethodPost, "/services/"+url.PathEscape(service)+"/bind", nil, req, &out)
	return out, err
}
