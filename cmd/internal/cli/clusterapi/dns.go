package clusterapi

import (
	"context"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
)

// DNSStatus returns the state of the routes' DNS records.
func (c *Client) DNSStatus(ctx context.Context) (api.DNSStatus, error) {
	return call(ctx, c, endpoint.DNSStatus, noName, api.None{})
}

// DNSUpdate changes the domains in which the cluster keeps records.
func (c *Client) DNSUpdate(ctx context.Context, update api.DNSUpdate) error {
	return callNoResult(ctx, c, endpoint.DNSUpdate, noName, update)
}

// DNSWithdraw takes a host out of the records, and waits until no visitor is sent there.
func (c *Client) DNSWithdraw(ctx context.Context, node string) (api.DNSWithdrawal, error) {
	return call(ctx, c, endpoint.DNSWithdraw, node, api.None{})
}

// DNSEndWithdrawal lets a host return to the records.
func (c *Client) DNSEndWithdrawal(ctx context.Context, node string) error {
	return callNoResult(ctx, c, endpoint.DNSEndWithdrawal, node, api.None{})
}
