package control

import (
	"context"
	"fmt"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// stillStopped tells who updates a stopped service why nothing comes of that.
func stillStopped(was, now *object.Service) []string {
	if !now.Stopped || was != nil && !was.Stopped {
		return nil
	}

	start := "service update --label-rm " + api.LabelStopped
	if stack := now.Spec.Labels[api.LabelStack]; stack != "" {
		start = "compose -p " + stack + " start"
	}
	return []string{fmt.Sprintf("service %s is stopped, and stays so until: minictl %s %[1]s", now.Spec.Name, start)}
}

// startStopped adds to txn that the service's replicas which have ended run again. The leader sees to that, as after a move.
func (c *Control) startStopped(ctx context.Context, txn *store.Txn, s *object.Service, fresh bool) error {
	tasks, err := taskKind.all(ctx, c.records(), fresh)
	if err != nil {
		return err
	}

	newest := map[string]*object.Task{} // by replica
	for _, t := range slices.SortedFunc(slices.Values(tasks), object.Older) {
		if t.Service == s.ID && t.Iteration == nil {
			newest[t.Place()] = t
		}
	}

	for _, t := range newest {
		if !t.Ended() || t.Displaced || t.Desired == swarm.TaskStateRemove {
			continue
		}
		if err := markDisplaced(txn, t); err != nil {
			return err
		}
	}
	return nil
}

// markDisplaced adds to txn that a task is replaced whatever its restart policy.
func markDisplaced(txn *store.Txn, t *object.Task) error {
	marked := *t
	marked.Displaced = true
	op, err := object.Put(object.KeyTask+t.ID, marked)
	if err != nil {
		return err
	}
	txn.If = append(txn.If, store.Cond{Key: op.Key, Rev: t.Rev})
	txn.Then = append(txn.Then, op)
	return nil
}

// TaskRestart has the leader stop a task gracefully, and start it again in its container. It does nothing if the task has changed.
func (c *Control) TaskRestart(ctx context.Context, t *object.Task) error {
	_, err := c.records().commit(ctx, "restart a replica of "+t.Name, func(ctx context.Context, fresh bool) (store.Txn, error) {
		pair, _, err := store.Get(ctx, c.Store, object.KeyTask+t.ID, fresh)
		if err != nil || pair.Rev != t.Rev {
			return store.Txn{}, err
		}

		marked := *t
		marked.Restart = true
		op, err := object.Put(pair.Key, marked)
		return store.Txn{If: []store.Cond{{Key: op.Key, Rev: t.Rev}}, Then: []store.Op{op}}, err
	})
	return err
}
