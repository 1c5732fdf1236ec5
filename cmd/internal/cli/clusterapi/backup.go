package clusterapi

import (
	"context"
	"io"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
)

// BackupStatus returns the setting of off-site backups, and how they have gone.
func (c *Client) BackupStatus(ctx context.Context) (api.BackupStatus, error) {
	return call(ctx, c, endpoint.BackupStatus, noName, api.None{})
}

// BackupConfigure sets up or changes off-site backups, and returns the progress messages.
func (c *Client) BackupConfigure(ctx context.Context, spec api.BackupSpec) (io.ReadCloser, error) {
	return openStream(ctx, c, endpoint.BackupConfigure, noName, spec)
}

// BackupDisable ends off-site backups.
func (c *Client) BackupDisable(ctx context.Context) error {
	return callNoResult(ctx, c, endpoint.BackupDisable, noName, api.None{})
}

// BackupContents measures what a backup of everything would have.
func (c *Client) BackupContents(ctx context.Context) (api.BackupContents, error) {
	return call(ctx, c, endpoint.BackupContents, noName, api.None{})
}

// BackupList lists the backups in the repository.
func (c *Client) BackupList(ctx context.Context) ([]api.Backup, error) {
	return call(ctx, c, endpoint.BackupList, noName, api.None{})
}

// BackupCreate starts a backup, and returns its progress messages.
func (c *Client) BackupCreate(ctx context.Context) (io.ReadCloser, error) {
	return openStream(ctx, c, endpoint.BackupCreate, noName, api.None{})
}

// BackupRemove starts removing backups, and returns the progress messages.
func (c *Client) BackupRemove(ctx context.Context, req api.BackupRemoveRequest) (io.ReadCloser, error) {
	return openStream(ctx, c, endpoint.BackupRemove, noName, req)
}

// BackupCheck starts reading the repository back, and returns the progress messages.
func (c *Client) BackupCheck(ctx context.Context, req api.BackupCheckRequest) (io.ReadCloser, error) {
	return openStream(ctx, c, endpoint.BackupCheck, noName, req)
}

// BackupRestorePlan says what BackupRestore would do.
func (c *Client) BackupRestorePlan(ctx context.Context, req api.BackupRestoreRequest) (api.BackupRestorePlan, error) {
	return call(ctx, c, endpoint.BackupRestorePlan, noName, req)
}

// BackupRestore starts a restore, and returns its progress messages.
func (c *Client) BackupRestore(ctx context.Context, req api.BackupRestoreRequest) (io.ReadCloser, error) {
	return openStream(ctx, c, endpoint.BackupRestore, noName, req)
}
