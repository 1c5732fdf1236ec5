package ctrd

import (
	"context"
	"fmt"
	"time"

	"github.com/containerd/containerd/v2/core/snapshots"
	"github.com/containerd/errdefs"
)

// containerd's garbage collector (plugins/gc) deletes a layer's files shortly after its record. It misses a removal if
// containerd exits in between, or if a collection is already running. The files then stay until the next metadata
// change, which on a quiet host can take days. collect covers the first case, nudge the second.

// nudgeAfter is the time within which containerd collects a removal that it has noticed.
const nudgeAfter = 3 * time.Second

// collect makes containerd delete the files of all removed layers, by creating and removing one more.
func collect(ctx context.Context, sn snapshots.Snapshotter) error {
	const name = "minictl/collect"
	if _, err := sn.Prepare(ctx, name, ""); err != nil && !errdefs.IsAlreadyExists(err) {
		return fmt.Errorf("collect removed layers: %w", err)
	}
	if err := sn.Remove(ctx, name); err != nil && !errdefs.IsNotFound(err) { // unless it was collected itself
		return fmt.Errorf("collect removed layers: %w", err)
	}
	return nil
}

// scheduleNudge asks for a nudge after a layer was removed.
func (r *Runtime) scheduleNudge() {
	select {
	case r.removed <- struct{}{}:
	default: // one is pending already
	}
}

// nudge updates a dummy label some time after the last removal, to trigger a collection that containerd missed.
func (r *Runtime) nudge() {
	later := time.NewTimer(0)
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

		now := time.Now().UTC().Format(time.RFC3339)
		if err := r.client.NamespaceService().SetLabel(r.ctx(r.life), Namespace, "minictl/nudged", now); err != nil {
			r.log.Debug("removed layers may stay on the disk until the next change", "err", err)
		}
	}
}
