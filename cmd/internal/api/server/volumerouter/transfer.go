package volumerouter

import (
	"context"
	"io"
	"net/http"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/server/router"
	"github.com/minictl/minictl/cmd/internal/api/streaming"
)

// TransferBackend takes volumes' contents off a host, and brings them there. Docker has no such routes.
type TransferBackend interface {
	VolumeExport(ctx context.Context, name string, force bool, warn func(string), w io.Writer) error
	VolumeImport(ctx context.Context, name string, labels map[string]string, archive io.Reader) error
	VolumeProjectFiles(ctx context.Context, name string) (api.ProjectFiles, error)
	VolumeMove(ctx context.Context, req api.VolumeMoveRequest, p api.Progress) error
	NodeVolumes(ctx context.Context, node string) ([]api.BoundVolumes, error)
	RebalancePlan(ctx context.Context, req api.RebalanceRequest) (api.RebalancePlan, error)
	// DockerRemains returns what Docker's own engine has of a compose project on this host.
	DockerRemains(ctx context.Context, project string) (api.Remains, error)
}

func (rt *Router) volumeMove(w http.ResponseWriter, r *router.Request, req api.VolumeMoveRequest) error {
	progress := streaming.NewProgress(w, r.ExplainError)
	err := rt.Transfer.VolumeMove(r.Context(), req, progress)
	return progress.Finish(err)
}

func (rt *Router) volumeExport(w http.ResponseWriter, r *router.Request, force bool) error {
	warn := func(text string) { w.Header().Add(api.WarningHeader, text) }
	return rt.locateMissingVolume(r.Context(), r.Name, rt.Transfer.VolumeExport(r.Context(), r.Name, force, warn, w))
}

func (rt *Router) volumeImport(r *router.Request, labels map[string]string) error {
	return rt.Transfer.VolumeImport(r.Context(), r.Name, labels, r.Body)
}

func (rt *Router) nodeVolumes(r *router.Request, _ api.None) ([]api.BoundVolumes, error) {
	volumes, err := rt.Transfer.NodeVolumes(r.Context(), r.Name)
	return router.OrEmpty(volumes), err
}

func (rt *Router) rebalancePlan(r *router.Request, req api.RebalanceRequest) (api.RebalancePlan, error) {
	return rt.Transfer.RebalancePlan(r.Context(), req)
}

func (rt *Router) dockerRemains(r *router.Request, _ api.None) (api.Remains, error) {
	return rt.Transfer.DockerRemains(r.Context(), r.Name)
}

func (rt *Router) volumeProjectFiles(r *router.Request, _ api.None) (api.ProjectFiles, error) {
	return rt.Transfer.VolumeProjectFiles(r.Context(), r.Name)
}
