package clusterapi

import (
	"context"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
)

// DNSStatus returns the state of the routes' DNS records. It is empty if the daemon is too old to keep any.
func (c *Client) DNSStatus(ctx context.Context) (api.DNSStatus, error) {
	status, err := call(ctx, c, endpoint.DNSStatus, noName, api.None{})
	if errdefs.IsNotFound(err) {
		return api.DNSStatus{}, nil
	}
	return status, err
}

// DNSUpdate changes the domains in which the cluster keeps records.
func (c *Client) DNSUpdate(ctx context.Context, update api.DNSUpdate) error {
	err := callNoResult(ctx, c, endpoint.DNSUpdate, noName, update)
	if errdefs.IsNotFound(err) {
		return errdefs.ErrNotImplemented.WithMessage("this daemon keeps no DNS records. First run:\n    minictl cluster upgrade")
	}
	return err
}

// DNSWithdraw takes a host out of the records, and waits until no visitor is sent there.
func (c *Client) DNSWithdraw(ctx context.Context, node string) (api.DNSWithdrawal, error) {
	return call(ctx, c, endpoint.DNSWithdraw, node, api.None{})
}

// DNSEndWithdrawal lets a host return to the records.
func (c *Client) DNSEndWithdrawal(ctx context.Context, node string) error {
	return callNoResult(ctx, c, endpoint.DNSEndWithdrawal, node, api.None{})
}
