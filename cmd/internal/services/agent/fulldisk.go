package agent

import (
	"context"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/wait"
)

// obeyWhileFull polls the leader for tasks to stop while a full disk keeps this host's copy of the store outdated.
// Otherwise a replaced release would keep serving beside the new one, perhaps on a schema that it does not know.
func (a *Agent) obeyWhileFull(ctx context.Context) {
	for range wait.Every(ctx, compareEvery) {
		if !a.storeIsFull() || !a.cfg.HasLeader() {
			continue
		}
		for _, t := range a.ownTasks() {
			if t.Wanted() && !t.Ended() {
				a.stopIfUnwanted(ctx, t)
			}
		}
	}
}

func (a *Agent) stopIfUnwanted(ctx context.Context, known *object.Task) {
	var current object.Task
	stored, err := store.GetJSON(ctx, a.cfg.Store, object.KeyTask+known.ID, store.ReadFromLeader, &current)
	if err != nil || stored.Rev != 0 && current.Wanted() {
		return
	}

	a.mu.Lock()
	defer a.mu.Unlock()

	// If the task has changed in the view, the local store is being updated again, and will deliver the stop itself.
	if r := a.runners[known.ID]; r != nil && a.view.Tasks[known.ID] == known {
		stopped := *known
		stopped.Desired = swarm.TaskStateShutdown
		r.set(&stopped)
	}
}

func (a *Agent) storeIsFull() bool { return a.cfg.StoreIsFull != nil && a.cfg.StoreIsFull() }
