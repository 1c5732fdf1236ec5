package agent

import (
	"context"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
	"github.com/minictl/minictl/runtime/wait"
)

// Once a host is removed, its replicas may start elsewhere, as on a restored copy of their data. What they accept here would be lost,
// and no leader will tell this host to stop them.

// checkRemoval has the runners look again when this host learns of its removal. Only a leader ends that state: a removed host
// that is cut off again must not restart its replicas.
func (a *Agent) checkRemoval() {
	isRemoved := a.removed.Load() || (a.cfg.Removed != nil && a.cfg.Removed())
	isRemoved = isRemoved && !a.cfg.HasLeader()
	if a.cfg.LeftOut != nil && a.cfg.LeftOut() {
		isRemoved = true // a leader from before the takeover does not count
	}
	if a.removed.Swap(isRemoved) == isRemoved {
		return
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	for _, r := range a.runners {
		r.wake()
	}
}

// isBarredByRemoval reports whether a task must not run, because it writes data on a host that was removed.
func (a *Agent) isBarredByRemoval(t *object.Task) bool {
	return a.removed.Load() && t.SoleWriter && len(volumebinding.Writable(t)) > 0
}

// awaitMembership holds back a task that a leader from before a takeover has assigned to this host.
func (r *runner) awaitMembership(ctx context.Context, t *object.Task) error {
	for r.a.isBarredByRemoval(t) {
		r.reportWait("its host was removed from the cluster: see minictl cluster status")
		if !wait.Sleep(ctx, compareEvery) {
			return ctx.Err()
		}
	}
	return nil
}
