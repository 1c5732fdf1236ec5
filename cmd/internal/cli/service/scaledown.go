package service

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/runtime/wait"
)

// endPause is the interval at which the command looks whether removed replicas have ended.
const endPause = 200 * time.Millisecond

// awaitRemoved returns when the replicas that the command has scaled away have ended, so that the next one can rely on their files.
// Docker's progress display ignores them.
func (w *watcher) awaitRemoved(ctx context.Context) error {
	for _, id := range slices.Sorted(maps.Keys(w.services)) {
		for {
			left, err := w.surplus(ctx, id)
			if err != nil {
				return fmt.Errorf("wait for the replicas of %s to stop: %w", w.services[id], err)
			}
			if !left {
				break
			}
			if !wait.Sleep(ctx, endPause) {
				return ctx.Err()
			}
		}
	}
	return nil
}

// surplus reports whether a service has replicas that have yet to stop, on hosts that are up.
func (w *watcher) surplus(ctx context.Context, id string) (left bool, err error) {
	s, err := w.ServiceInspect(ctx, id, client.ServiceInspectOptions{})
	mode := s.Service.Spec.Mode.Replicated
	if err != nil || mode == nil || mode.Replicas == nil {
		return false, err
	}
	tasks, err := w.APIClient.TaskList(ctx, client.TaskListOptions{Filters: make(client.Filters).Add("service", id)})
	if err != nil {
		return false, err
	}

	slots := map[int]bool{}
	for _, t := range tasks.Items {
		switch {
		case !slices.Contains([]swarm.TaskState{swarm.TaskStateStarting, swarm.TaskStateRunning}, t.Status.State):
		case t.DesiredState != swarm.TaskStateRemove:
			slots[t.Slot] = true
		default:
			left = w.mayEnd(ctx, t) || left
		}
	}
	return left || uint64(len(slots)) > *mode.Replicas, nil // the leader may not have chosen them yet
}

// mayEnd reports whether a task's host can tell of its end, and says once how things stand.
func (w *watcher) mayEnd(ctx context.Context, t swarm.Task) bool {
	n, _ := w.NodeInspect(ctx, t.NodeID, client.NodeInspectOptions{}) // the tasks of one that has left are about to be orphaned
	replica, up := fmt.Sprintf("%s.%d", w.services[t.ServiceID], t.Slot), n.Node.Status.State != swarm.NodeStateDown

	text := fmt.Sprintf("Waiting for %s on %s to stop", replica, n.Node.Description.Hostname)
	switch {
	case !up:
		text = fmt.Sprintf("%s may still run: %s is down, and stops it when it is back", replica, n.Node.Description.Hostname)
	case n.Node.Status.State == swarm.NodeStateUnknown:
		text += ": start the daemon there"
	}

	if w.isNew(reason{t.ServiceID, text}) {
		fmt.Fprintln(w.out, text)
	}
	return up
}
