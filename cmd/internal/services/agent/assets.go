package agent

import (
	"context"
	"fmt"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// assetsTimeout limits the fetch of the previous image, most of whose layers the host has just got with the task's own.
const assetsTimeout = time.Minute

// fetchAssets gets the image whose assets the task's container inherits. Without that image, it returns no assets and a warning: open
// browser tabs are no reason to keep a replica from starting.
func (a *Agent) fetchAssets(ctx context.Context, t *object.Task) (assets api.Assets, warnings []string) {
	dirs, err := api.ParseAssets(t.Labels[api.LabelAssets])
	if err != nil || t.PreviousImage == "" {
		return api.Assets{}, nil
	}

	ctx, cancel := context.WithTimeout(ctx, assetsTimeout)
	defer cancel()

	// The service's credentials may be for another registry than that image's, and the cluster keeps the images of its releases.
	noCredentials := func() (string, error) { return "", nil }
	if err := Fetch(ctx, a.cfg.Images, t.PreviousImage, noCredentials); err != nil {
		return api.Assets{}, []string{fmt.Sprintf("cannot get the assets of the previous image: %s", apierror.Sentence(err))}
	}
	return api.Assets{Image: t.PreviousImage, Dirs: dirs}, nil
}
