package daemon

import (
	"context"
	"sync"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/netdriver/fastpath"
)

// followFastPath runs the fast path while the cluster's settings ask for it.
func (d *daemon) followFastPath(ctx context.Context) error {
	if err := fastpath.Prune(ctx); err != nil && ctx.Err() == nil {
		d.log.Warn("cannot remove an earlier daemon's fast path", "err", err)
	}
	st := d.cluster.LocalStore.Steady()
	changes, err := st.Watch(ctx, object.KeySettings)
	if err != nil && ctx.Err() == nil {
		return err
	}

	for ctx.Err() == nil && awaitFastPathSetting(ctx, st, changes, true) {
		runCtx, stop := context.WithCancel(ctx)
		var running sync.WaitGroup
		d.fastPath.Store(&fastpath.State{Obstacle: "it is starting"})
		running.Go(func() { d.overlay.RunFastPath(runCtx, func(state fastpath.State) { d.fastPath.Store(&state) }) })

		awaitFastPathSetting(ctx, st, changes, false)
		stop()
		running.Wait()
		d.fastPath.Store(nil)
	}
	return nil
}

// awaitFastPathSetting waits until the setting FastPath equals value. It returns false if changes is closed first.
func awaitFastPathSetting(ctx context.Context, st store.Store, changes <-chan []store.Event, value bool) bool {
	for range changes {
		if settings, _ := object.ReadSettings(ctx, st, store.ReadLocal); settings.FastPath == value {
			return true
		}
	}
	return false
}
