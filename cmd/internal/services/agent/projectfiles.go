package agent

import (
	"context"
	"fmt"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// ProjectFiles updates the volumes that stand for paths of a compose project.
type ProjectFiles interface {
	// Update gives a volume the files of an archive, unless a container has written to the volume.
	Update(ctx context.Context, volume string, archive api.ProjectArchive) error
}

// updateProjectFiles gives a task's volumes the files of the task's release.
func (a *Agent) updateProjectFiles(ctx context.Context, t *object.Task) error {
	if a.cfg.ProjectFiles == nil {
		return nil
	}
	for volume := range api.VolumeFilesOf(t.Spec.ContainerSpec) {
		archive, err := a.cfg.Files.ProjectFiles(ctx, t, volume)
		if err == nil {
			err = a.cfg.ProjectFiles.Update(ctx, volume, archive)
		}
		if err != nil {
			return fmt.Errorf("update the files in volume %s: %w", volume, err)
		}
	}
	return nil
}
