package agent

import (
	"context"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// These limit the fetch of the previous image, most of whose layers the host has just got with the task's own.
const (
	assetsTimeout = time.Minute
	// urgentAssetsTimeout applies while no other replica serves, as after the loss of a host.
	urgentAssetsTimeout = 3 * time.Second
)

// addAssets gives the task's container the assets of the previous image. A failure only goes to the logs, because open browser tabs
// are no reason to keep a replica from starting.
func (r *runner) addAssets(ctx context.Context, t *object.Task) {
	dirs, err := api.ParseAssets(t.Labels[api.LabelAssets])
	if err != nil || t.PreviousImage == "" || t.HasAssets {
		return
	}

	timeout := assetsTimeout
	if siblingServes, _ := r.a.siblings(t); !siblingServes {
		timeout = urgentAssetsTimeout
	}
	fetchCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	// The service's credentials may be for another registry than that image's, and the cluster keeps the images of its releases.
	noCredentials := func() (string, error) { return "", nil }
	if err = Fetch(fetchCtx, r.a.cfg.Images, t.PreviousImage, noCredentials); err == nil {
		err = r.a.cfg.AddAssets(ctx, r.container, t.PreviousImage, dirs)
	}
	if err != nil && ctx.Err() == nil {
		r.a.log.Warn("add the previous image's assets to a replica", "task", t.ID, "service", t.Name, "err", err)
		line := "minictl: cannot add the previous image's assets: " + apierror.Sentence(err)
		_ = r.a.cfg.Crashes.AppendToLog(r.container, line) // the daemon's log has it too
	}
}
