package agent

import (
	"context"
	"maps"
	"time"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

// The leader lets a compose service's new replicas start together, beside the old ones. It knows only their reservations, which few
// files have. So the host starts no more of them at once than fit, going by what an old replica uses.

const (
	// maxOverlapShare is how much of the free memory such replicas may take. A program often needs more at its start than later.
	maxOverlapShare = 0.75
	// overlapPause is the interval at which a replica that does not fit asks again.
	overlapPause = 100 * time.Millisecond
)

// awaitRoom waits until the task fits beside its predecessor. It returns false if the runner must look again first.
func (r *runner) awaitRoom(ctx context.Context, t *object.Task) bool {
	for !r.a.admitOverlap(t) {
		if !r.rest(ctx, overlapPause) {
			return false
		}
	}
	return true
}

// admitOverlap reports whether a task may start now. One replica of each service always may, or its update could not go on.
func (a *Agent) admitOverlap(t *object.Task) bool {
	// The old replicas of a service that switches its routes stop only when all new ones are ready.
	if a.cfg.RoomShare == nil || !t.Rules().AdaptsOrder || t.OnStandby() {
		return true
	}
	model := a.containerLike(t)
	if model == "" {
		return true
	}
	share := a.cfg.RoomShare(model)

	a.mu.Lock()
	defer a.mu.Unlock()
	maps.DeleteFunc(a.overlaps, func(id string, _ float64) bool { return id == t.ID || !a.runsBesidePredecessor(a.view.Tasks[id]) })

	total, isAlone := share, true
	for id, other := range a.overlaps {
		total += other
		isAlone = isAlone && a.view.Tasks[id].Service != t.Service
	}
	if !isAlone && total > maxOverlapShare {
		return false
	}
	a.overlaps[t.ID] = share
	return true
}

// containerLike returns the container of an earlier version of a task's service that runs on this host. It returns "" if there is none,
// or if the task does not start beside its predecessor.
func (a *Agent) containerLike(t *object.Task) string {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.runsBesidePredecessor(t) {
		return ""
	}
	for _, other := range a.view.Tasks {
		if other.Service == t.Service && other.Node == t.Node && other.Version != t.Version && other.Serves() {
			return other.Status.Container
		}
	}
	return ""
}

// runsBesidePredecessor reports whether a task, which may be nil, is yet to take the place of one that has not ended.
// The caller holds a.mu.
func (a *Agent) runsBesidePredecessor(t *object.Task) bool {
	if t == nil || !t.Wanted() || t.Ended() || t.Status.ExitCount > 0 || t.Unhealthy() {
		return false
	}
	predecessor := a.view.Tasks[t.Replaces]
	return predecessor != nil && !predecessor.Ended() && a.cfg.Alive(predecessor.Node)
}

// replacesServerWithOthers reports whether a task without declared ports starts beside a predecessor that listens, while other replicas
// start too. They slow each other down, and must not all take over for their age alone, before any of them listens.
func (a *Agent) replacesServerWithOthers(t *object.Task) bool {
	a.mu.Lock()
	replacesServer := !t.ReplacesPortless && a.runsBesidePredecessor(t) && a.view.Tasks[t.Replaces].Serves()
	a.mu.Unlock()
	if !replacesServer || !mayBePortless(t) {
		return false
	}
	_, othersStart := a.siblings(t)
	return othersStart
}
