package engine

import (
	"context"
	"slices"
	"sync"

	"github.com/containerd/errdefs"
	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"
	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/filters"
)

// concurrentPrunes is how many containers a prune removes at once, so that they share their syncs.
const concurrentPrunes = 16

// ContainersPrune removes the containers that do not run.
func (lc *Lifecycle) ContainersPrune(ctx context.Context, f api.Filters) (mobycontainer.PruneReport, error) {
	report := mobycontainer.PruneReport{ContainersDeleted: []string{}}
	p, err := filters.NewPrune(f)
	if err != nil {
		return report, err
	}

	archivedBefore := lc.logs.archiveSize()
	var reportMu sync.Mutex
	g, untilFailure := errgroup.WithContext(ctx) // a removal that has begun is not cancelled by another's failure
	g.SetLimit(concurrentPrunes)
	for _, c := range lc.containers.All() {
		spec, st := c.Spec(), c.Status()
		if !prunable(st.State) || !p.Takes(spec.Config.Labels, spec.Created) {
			continue
		}

		g.Go(func() error {
			if err := untilFailure.Err(); err != nil {
				return err
			}
			size, _ := lc.files.Usage(ctx, c.ID) // a half-removed container has no size
			size = max(size, 0) + lc.logs.logSize(c.ID)
			err := lc.ContainerRemove(ctx, c.ID, false, false)
			if errdefs.IsNotFound(err) || errdefs.IsConflict(err) { // removed or started meanwhile
				return nil
			}
			if err != nil {
				return err
			}

			reportMu.Lock()
			defer reportMu.Unlock()
			report.ContainersDeleted = append(report.ContainersDeleted, c.ID)
			report.SpaceReclaimed += uint64(size)
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return report, err
	}
	slices.Sort(report.ContainersDeleted)

	archived := uint64(max(lc.logs.archiveSize()-archivedBefore, 0))
	report.SpaceReclaimed -= min(archived, report.SpaceReclaimed)

	lc.events.Pruned(events.ContainerEventType, report.SpaceReclaimed)
	return report, nil
}

func prunable(s mobycontainer.ContainerState) bool {
	return s == mobycontainer.StateCreated || s == mobycontainer.StateExited || s == mobycontainer.StateDead
}
