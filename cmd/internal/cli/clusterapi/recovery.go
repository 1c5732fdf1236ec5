package clusterapi

import (
	"context"
	"io"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
)

// Recover makes this host the leader after quorum was lost, or describes the effects in a dry run.
func (c *Client) Recover(ctx context.Context, req api.ClusterRecoverRequest) (api.ClusterRecoverResponse, error) {
	return call(ctx, c, endpoint.ClusterRecover, noName, req)
}

// Rejoin abandons this partition of a cluster that was recovered in two places.
func (c *Client) Rejoin(ctx context.Context, req api.ClusterRejoinRequest) error {
	return callNoResult(ctx, c, endpoint.ClusterRejoin, noName, req)
}

// RejoinPlan says what Rejoin would stop.
func (c *Client) RejoinPlan(ctx context.Context, req api.ClusterRejoinRequest) (api.ClusterRejoinPlan, error) {
	return call(ctx, c, endpoint.ClusterRejoinPlan, noName, req)
}

// DismissDropped takes the services that this host has lost by rejoining out of the status.
func (c *Client) DismissDropped(ctx context.Context) error {
	return callNoResult(ctx, c, endpoint.ClusterDismissDropped, noName, api.None{})
}

// Claim lets this clone of a member's machine take that member's place.
func (c *Client) Claim(ctx context.Context) error {
	return callNoResult(ctx, c, endpoint.ClusterClaim, noName, api.None{})
}

// Backup returns the cluster's state, including keys, in the form that Restore takes. The caller must close it.
func (c *Client) Backup(ctx context.Context) (io.ReadCloser, error) {
	return openStream(ctx, c, endpoint.ClusterBackup, noName, api.None{})
}

// Restore gives the daemon's host the state and identity in the backup.
func (c *Client) Restore(ctx context.Context, req api.ClusterRestoreRequest, backup io.Reader) (api.ClusterRestoreResponse, error) {
	return callWithUpload(ctx, c, endpoint.ClusterRestore, noName, req, backup)
}

// RestorePlan describes what Restore would do.
func (c *Client) RestorePlan(ctx context.Context, req api.ClusterRestoreRequest, backup io.Reader) (api.ClusterRestorePlan, error) {
	return callWithUpload(ctx, c, endpoint.ClusterRestorePlan, noName, req, backup)
}

// Accept lets a member of a restored backup come back.
func (c *Client) Accept(ctx context.Context, req api.ClusterAcceptRequest) error {
	return callNoResult(ctx, c, endpoint.ClusterAccept, noName, req)
}
