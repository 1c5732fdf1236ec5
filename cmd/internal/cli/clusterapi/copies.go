package clusterapi

import (
	"context"
	"io"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
)

// VolumeCopy starts taking a copy, a dated snapshot of a volume, and returns the stream of progress messages. Closing the
// stream early cancels the copy.
func (c *Client) VolumeCopy(ctx context.Context, req api.VolumeCopyRequest) (io.ReadCloser, error) {
	return openStream(ctx, c, endpoint.CopyCreate, noName, req)
}

// VolumeSchedule sets or ends a volume's schedule of copies.
func (c *Client) VolumeSchedule(ctx context.Context, s api.CopySchedule) error {
	return callNoResult(ctx, c, endpoint.CopySchedule, noName, s)
}

// VolumeCopyStatus sums up the copies of each named volume.
func (c *Client) VolumeCopyStatus(ctx context.Context) ([]api.VolumeCopyStatus, error) {
	return call(ctx, c, endpoint.CopyStatus, noName, api.None{})
}

// VolumeCopyList lists a volume's copies.
func (c *Client) VolumeCopyList(ctx context.Context, volume string) (api.VolumeCopyList, error) {
	return call(ctx, c, endpoint.CopyList, noName, volume)
}

// VolumeCopyRemove removes the copy that ref names by ID or time, or else all that it selects, and returns them.
func (c *Client) VolumeCopyRemove(ctx context.Context, ref api.CopyRef) ([]api.VolumeCopy, error) {
	return call(ctx, c, endpoint.CopyRemove, noName, ref)
}

// VolumeCopyExport returns a copy as a tar archive. The caller must close it.
func (c *Client) VolumeCopyExport(ctx context.Context, ref api.CopyRef) (io.ReadCloser, error) {
	return openStream(ctx, c, endpoint.CopyExport, noName, ref)
}

// VolumeRestorePlan says what VolumeRestore would do.
func (c *Client) VolumeRestorePlan(ctx context.Context, req api.VolumeRestoreRequest) (api.VolumeRestorePlan, error) {
	return call(ctx, c, endpoint.CopyRestorePlan, noName, req)
}

// VolumeRestore starts a restore and returns its progress messages.
func (c *Client) VolumeRestore(ctx context.Context, req api.VolumeRestoreRequest) (io.ReadCloser, error) {
	return openStream(ctx, c, endpoint.CopyRestore, noName, req)
}

// VolumeReflinks starts to enable or disable a volume's reflinks, and returns the progress messages.
func (c *Client) VolumeReflinks(ctx context.Context, req api.VolumeReflinksRequest) (io.ReadCloser, error) {
	return openStream(ctx, c, endpoint.CopyReflinks, noName, req)
}

// CopyHandoverPlan says what CopyHandover would do.
func (c *Client) CopyHandoverPlan(ctx context.Context, req api.CopyHandoverRequest) ([]api.CopyHandover, error) {
	return call(ctx, c, endpoint.CopyHandoverPlan, noName, req)
}

// CopyHandover starts to pass the copies that a host keeps on to other hosts, and returns the progress messages.
func (c *Client) CopyHandover(ctx context.Context, req api.CopyHandoverRequest) (io.ReadCloser, error) {
	return openStream(ctx, c, endpoint.CopyHandover, noName, req)
}
