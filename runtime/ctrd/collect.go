package ctrd

import (
	"context"
	"fmt"
	"time"

	"github.com/containerd/containerd/v2/core/leases"
	"github.com/containerd/containerd/v2/core/snapshots"
	"github.com/containerd/errdefs"
)

// containerd's garbage collector deletes a layer's files shortly after the layer's record or lease is removed. It
// misses the removal if containerd exits in between. An external containerd also misses a removal during a running
// collection. The files then stay until the next metadata change, which on a quiet host can take days. collect covers
// the first case, at start-up. The second is covered by a nudge: an extra collection that the daemon requests shortly
// after a removal.

// nudgeAfter is the time within which containerd collects a removal that it has noticed.
const nudgeAfter = 3 * time.Second

// collect makes containerd delete the files of all removed layers, by creating and removing an empty layer.
func collect(ctx context.Context, sn snapshots.Snapshotter) error {
	const name = "minictl/collect"
	// The layer exists already if an earlier call was interrupted before it could remove the layer.
	if _, err := sn.Prepare(ctx, name, ""); err != nil && !errdefs.IsAlreadyExists(err) {
		return fmt.Errorf("collect removed layers: %w", err)
	}
	if err := sn.Remove(ctx, name); err != nil && !errdefs.IsNotFound(err) { // the layer may be collected already
		return fmt.Errorf("collect removed layers: %w", err)
	}
	return nil
}

// scheduleNudge asks for a nudge after a layer or a lease was removed.
func (r *Runtime) scheduleNudge() {
	r.removed.Send()
}

// nudge is a loop that runs until Close. It has an external containerd collect garbage nudgeAfter after the last
// removal, in case containerd missed one.
func (r *Runtime) nudge() {
	later := time.NewTimer(0) // drained at once, so that it fires only after a Reset
	<-later.C
	defer later.Stop()

	for {
		select {
		case <-r.removed:
			later.Reset(nudgeAfter)
			continue
		case <-later.C:
		case <-r.life.Done():
			return
		}

		// containerd ignores the context while an earlier collection runs, and that must not hold up Close.
		collected := make(chan error, 1)
		go func() { collected <- collectNow(r.ctx(r.life), r.client.LeasesService()) }()

		select {
		case err := <-collected:
			if err != nil {
				r.log.Debug("removed layers may stay on the disk until the next change", "err", err)
			}
		case <-r.life.Done():
			return
		}
	}
}

// collectGarbage waits for a collection that begins after the call.
func (r *Runtime) collectGarbage(ctx context.Context) error {
	if r.server == nil {
		return collectNow(r.ctx(ctx), r.client.LeasesService())
	}
	_, err := r.server.gc.ScheduleAndWait(ctx)
	return err
}

// collectNow waits for a collection that begins after the call. It requests one by deleting an empty lease
// synchronously, which containerd cannot miss. The lease's expiration matters only if that deletion fails.
func collectNow(ctx context.Context, ls leases.Manager) error {
	l, err := ls.Create(ctx, leases.WithRandomID(), leases.WithExpiration(time.Hour))
	if err != nil {
		return err
	}
	return ls.Delete(ctx, l, leases.SynchronousDelete)
}
