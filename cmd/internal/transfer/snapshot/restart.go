package snapshot

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/verdict"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer"
)

// verdictTimeout bounds the wait for restarted services to become ready or to fail.
const verdictTimeout = time.Minute

// restart is the outcome of restarting a replica after its volumes changed. The replica counts as running if waiting
// and failure are both empty.
type restart struct {
	object.Replica
	waiting string // why it has not started
	failure string
}

// judgeRestarts waits until each replica that is meant to run has a new task, and then until the replicas' services are
// ready or have failed. isNew identifies the tasks that use the changed volumes.
func (s *session) judgeRestarts(ctx context.Context, v *view, replicas []object.Replica, isNew func(*object.Task) bool) (all []restart) {
	var services []string
	noteStart := func(replica object.Replica) {
		all = append(all, restart{Replica: replica})
		services = append(services, replica.Service)
	}
	waiter := transfer.ReplicaWaiter{
		Store:          s.cfg.Store,
		SkipStopped:    true,
		UsesNewVolumes: isNew,
		OnStarted:      noteStart,
		OnFailed:       noteStart, // Await, below, supplies the failure
		OnTimeout: func(replica object.Replica, status string) {
			all = append(all, restart{Replica: replica, waiting: cmp.Or(status, "no task")})
		},
	}
	waiter.Wait(ctx, replicas)

	var earlierTasks []string
	tasks, _ := object.Tasks(ctx, s.cfg.Store, store.ReadLocal) // without them, earlier failures count too
	for _, task := range slices.DeleteFunc(tasks, isNew) {
		earlierTasks = append(earlierTasks, task.ID)
	}

	ctx, cancel := context.WithTimeout(ctx, verdictTimeout)
	defer cancel()
	// Await ignores the failures of earlierTasks. longestMonitor is how long the replicas must keep running to count as
	// ready.
	unready := s.cfg.Verdicts.Await(ctx, services, earlierTasks, v.longestMonitor(replicas))
	for i := range all {
		// A service can also be unready because of its other replicas, which says nothing about this one.
		switch judged := unready[all[i].Service]; {
		case judged.FailedTask != nil:
			all[i].failure = api.TaskFailure(*judged.FailedTask, false) // false: a long-running task must not exit, even with 0
		case verdict.IsUnknown(judged):
			all[i].waiting = cmp.Or(all[i].waiting, "or the cluster could not confirm that it does")
		}
	}
	return all
}
