package engine

import (
	"context"

	"github.com/containerd/errdefs"
	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/filters"
	"github.com/minictl/minictl/runtime/container"
)

// ContainersPrune removes the containers that do not run.
func (e *Engine) ContainersPrune(ctx context.Context, f api.Filters) (mobycontainer.PruneReport, error) {
	report := mobycontainer.PruneReport{ContainersDeleted: []string{}}
	p, err := filters.NewPrune(f)
	if err != nil {
		return report, err
	}

	for _, b := range e.all() {
		spec, st := b.specCopy(), b.statusCopy()
		if !prunable(st.State) || !p.Takes(spec.Config.Labels, spec.Created) {
			continue
		}
		size, _ := e.rt.Usage(ctx, b.id) // one that is half removed has none
		switch err := e.ContainerRemove(ctx, b.id, false, false); {
		case errdefs.IsNotFound(err), errdefs.IsConflict(err): // somebody was faster, or has started it
		case err != nil:
			return report, err
		default:
			report.ContainersDeleted = append(report.ContainersDeleted, b.id)
			report.SpaceReclaimed += uint64(max(size, 0))
		}
	}

	e.events.Pruned(events.ContainerEventType, report.SpaceReclaimed)
	return report, nil
}

func prunable(s mobycontainer.ContainerState) bool {
	return s == mobycontainer.StateCreated || s == mobycontainer.StateExited || s == mobycontainer.StateDead
}

// containerSizes are what a container's own layer takes, and that together with its image's; -1 where it is not known.
func (e *Engine) containerSizes(ctx context.Context, s *container.Spec) (own, whole int64) {
	own, err := e.rt.Usage(ctx, s.ID)
	if err != nil {
		return -1, -1
	}
	img, err := e.rt.Image(ctx, s.ImageID)
	if err != nil {
		return own, -1
	}
	return own, own + img.Size
}
