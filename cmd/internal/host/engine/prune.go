package engine

import (
	"context"

	"github.com/containerd/errdefs"
	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/filters"
)

// ContainersPrune removes the containers that do not run.
func (lc *Lifecycle) ContainersPrune(ctx context.Context, f api.Filters) (mobycontainer.PruneReport, error) {
	report := mobycontainer.PruneReport{ContainersDeleted: []string{}}
	p, err := filters.NewPrune(f)
	if err != nil {
		return report, err
	}

	archivedBefore := lc.logs.archiveSize()
	for _, c := range lc.containers.All() {
		spec, st := c.Spec(), c.Status()
		if !prunable(st.State) || !p.Takes(spec.Config.Labels, spec.Created) {
			continue
		}
		size, _ := lc.files.Usage(ctx, c.ID) // a half-removed container has no size
		size = max(size, 0) + lc.logs.logSize(c.ID)
		switch err := lc.ContainerRemove(ctx, c.ID, false, false); {
		case errdefs.IsNotFound(err), errdefs.IsConflict(err): // removed or started meanwhile
		case err != nil:
			return report, err
		default:
			report.ContainersDeleted = append(report.ContainersDeleted, c.ID)
			report.SpaceReclaimed += uint64(size)
		}
	}

	archived := uint64(max(lc.logs.archiveSize()-archivedBefore, 0))
	report.SpaceReclaimed -= min(archived, report.SpaceReclaimed)

	lc.events.Pruned(events.ContainerEventType, report.SpaceReclaimed)
	return report, nil
}

func prunable(s mobycontainer.ContainerState) bool {
	return s == mobycontainer.StateCreated || s == mobycontainer.StateExited || s == mobycontainer.StateDead
}
