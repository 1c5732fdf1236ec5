package snapshot

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/await"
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

// hasChangedSince reports whether a task is new, or has stopped or started since the view.
func (v *view) hasChangedSince(task *object.Task) bool {
	return !slices.ContainsFunc(v.Tasks, func(old *object.Task) bool {
		return old.ID == task.ID && old.Status.Run == task.Status.Run && old.State() == task.State()
	})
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

	earlier := api.ExitCounts{}
	tasks, _ := object.Tasks(ctx, s.cfg.Store, store.ReadLocal) // without them, earlier failures count too
	for _, task := range tasks {
		switch {
		case !isNew(task):
			earlier[task.ID] = task.Status.ExitCount
		case task.Status.ExitCount > 0 && task.Run > 0: // it has run again on the restored data
			earlier[task.ID] = task.Status.ExitCount - len(task.Life().ExitsSince(task.Run))
		}
	}

	awaitCtx, cancel := context.WithTimeout(ctx, verdictTimeout)
	defer cancel()
	// longestMonitor is how long the replicas must keep running to count as
	// ready.
	unready := s.cfg.Verdicts.Await(awaitCtx, services, earlier, longestMonitor(v.Services, replicas))
	for i := range all {
		judged, isUnready := unready[all[i].Service]
		switch {
		case judged.FailedTask != nil:
			all[i].failure = api.TaskFailure(*judged.FailedTask)
		case await.IsUnknown(judged), isUnready && s.mayHaveFailed(ctx, all[i].Service, isNew):
			all[i].waiting = cmp.Or(all[i].waiting, "or the cluster could not confirm that it does")
		}
	}
	return all
}

// mayHaveFailed reports whether a new task of a service has failed, or the tasks cannot be read. A verdict need not show
// that: it gives only one reason, which may be that another replica has no host.
func (s *session) mayHaveFailed(ctx context.Context, service string, isNew func(*object.Task) bool) bool {
	tasks, err := object.Tasks(ctx, s.cfg.Store, store.ReadLocal)
	hasFailed := func(task *object.Task) bool {
		return task.Name == service && len(task.Life().FailuresSince(task.Run)) > 0 && isNew(task)
	}
	return err != nil || slices.ContainsFunc(tasks, hasFailed)
}
