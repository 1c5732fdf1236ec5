package engine

import (
	"context"

	"github.com/containerd/errdefs"
	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/filters"
	"github.com/minictl/minictl/runtime/container"
)

// ContainersPrune removes the containers that do not run.
func (e *Engine) ContainersPrune(ctx context.Context, f api.Filters) (mobycontainer.PruneReport, error) {
	report := mobycontainer.PruneReport{ContainersDeleted: []string{}}
	p, err := filters.NewPrune(f)
	if err != nil {
		return report, err
	}

	archivedBefore := e.logArchive.Size()
	for _, c := range e.cfg.Containers.All() {
		spec, st := c.Spec(), c.Status()
		if !prunable(st.State) || !p.Takes(spec.Config.Labels, spec.Created) {
			continue
		}
		if st.State == mobycontainer.StateCreated && st.InheritedLayer != 0 {
			continue // a replica between two runs, which docker would show as restarting
		}
		size, _ := e.cfg.Files.Usage(ctx, c.ID) // a half-removed container has no size
		size = max(size, 0) + e.logSize(c.ID)
		switch err := e.ContainerRemove(ctx, c.ID, false, false); {
		case errdefs.IsNotFound(err), errdefs.IsConflict(err): // removed or started meanwhile
		case err != nil:
			return report, err
		default:
			report.ContainersDeleted = append(report.ContainersDeleted, c.ID)
			report.SpaceReclaimed += uint64(size)
		}
	}

	archived := uint64(max(e.logArchive.Size()-archivedBefore, 0))
	report.SpaceReclaimed -= min(archived, report.SpaceReclaimed)

	e.cfg.Events.Pruned(events.ContainerEventType, report.SpaceReclaimed)
	return report, nil
}

func prunable(s mobycontainer.ContainerState) bool {
	return s == mobycontainer.StateCreated || s == mobycontainer.StateExited || s == mobycontainer.StateDead
}

// containerSizes returns the size of a container's own layer, and that plus its image's; -1 if unknown.
func (e *Engine) containerSizes(ctx context.Context, s *container.Spec) (own, whole int64) {
	own, err := e.cfg.Files.Usage(ctx, s.ID)
	if err != nil {
		return -1, -1
	}
	img, err := e.cfg.Images.Image(ctx, s.ImageID)
	if err != nil {
		return own, -1
	}
	return own, own + img.Size
}
