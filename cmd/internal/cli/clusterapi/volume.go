package clusterapi

import (
	"context"
	"io"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/endpoint"
)

// VolumeMove starts a move to another host, and returns the stream of progress messages. Closing the stream early cancels
// the move.
func (c *Client) VolumeMove(ctx context.Context, req api.VolumeMoveRequest) (io.ReadCloser, error) {
	return openStream(ctx, c, endpoint.VolumeMove, noName, req)
}

// VolumeExport returns a volume's contents as a tar archive, with force even if they are outdated. The caller must
// close the archive.
func (c *Client) VolumeExport(ctx context.Context, name string, force bool) (archive io.ReadCloser, warnings []string, err error) {
	archive, header, err := openStreamWithHeader(ctx, c, endpoint.VolumeExport, name, force)
	return archive, header.Values(api.WarningHeader), err
}

// VolumeImport fills a new or empty volume from a tar archive. A new volume gets the labels.
func (c *Client) VolumeImport(ctx context.Context, name string, labels map[string]string, archive io.Reader) error {
	_, err := callWithUpload(ctx, c, endpoint.VolumeImport, name, labels, archive)
	return err
}

// NodeVolumes returns the volumes that tie replicas to a host.
func (c *Client) NodeVolumes(ctx context.Context, node string) ([]api.BoundVolumes, error) {
	return call(ctx, c, endpoint.NodeVolumes, node, api.None{})
}

// RebalancePlan says which projects should move to emptier hosts.
func (c *Client) RebalancePlan(ctx context.Context, req api.RebalanceRequest) (api.RebalancePlan, error) {
	return call(ctx, c, endpoint.RebalancePlan, noName, req)
}

// DockerRemains returns what Docker's own engine has of a compose project on the host.
func (c *Client) DockerRemains(ctx context.Context, project string) (api.Remains, error) {
	return call(ctx, c, endpoint.DockerRemains, project, api.None{})
}

// VolumeProjectFiles compares a volume with what deploys have put there.
func (c *Client) VolumeProjectFiles(ctx context.Context, name string) (api.ProjectFiles, error) {
	return call(ctx, c, endpoint.VolumeProjectFiles, name, api.None{})
}
