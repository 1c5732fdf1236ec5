package agent

import (
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// Once a host is removed, its replicas may start elsewhere, as on a restored copy of their data. What they accept here would be lost,
// and no leader will tell this host to stop them.

// checkRemoval has the runners look again when this host learns of its removal. Only a leader ends that state: a removed host
// that is cut off again must not restart its replicas.
func (a *Agent) checkRemoval() {
	isRemoved := a.removed.Load() || (a.cfg.Removed != nil && a.cfg.Removed())
	isRemoved = isRemoved && !a.cfg.HasLeader()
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
	isSoleWriter := t.SoleWriter || len(t.Volumes) > 0 // older tasks have no SoleWriter
	return a.removed.Load() && isSoleWriter && len(volumebinding.Writable(t)) > 0
}
