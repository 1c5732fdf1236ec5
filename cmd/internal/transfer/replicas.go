package transfer

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// A move or a restore of a volume stops the bound replicas, points their bindings at the new volume, and waits for them to start.

const (
	// DowntimePollInterval is the interval of the checks that run while replicas are stopped, and so add to their downtime.
	DowntimePollInterval = 10 * time.Millisecond

	// startTimeout is how long a command waits for all its replicas to start on the target.
	startTimeout      = time.Minute
	startPollInterval = 50 * time.Millisecond
)

// StopTimeout returns how long to wait for replicas to stop, given the longest of their stop grace periods.
func StopTimeout(gracePeriod time.Duration) time.Duration {
	// A task gets one period to drain its connections, and another for its process to exit. The replicas that serve
	// requests are stopped after the others.
	const periodsPerTask, turns = 2, 2
	return turns*periodsPerTask*gracePeriod + time.Minute
}

// Rebind adds to txn a write that points a replica's binding at the volume with instanceID on target. The scheduler then starts the
// replica there. The transaction fails with a conflict if the binding has changed since it was read.
func Rebind(txn *store.Txn, binding object.Binding, target object.Node, instanceID string) error {
	binding.Node = target.ID
	binding.Host = target.Name()
	binding.ID = instanceID

	put, err := object.Put(binding.Key(), binding)
	if err != nil {
		return err
	}
	txn.If = append(txn.If, store.Cond{Key: binding.Key(), Rev: binding.Rev})
	txn.Then = append(txn.Then, put)
	return nil
}

// UpdatePins makes the constraints that deploys have added follow the replicas that were rebound. pinToData may be nil.
// A failure is only a warning, because the leader keeps trying.
func UpdatePins(ctx context.Context, pinToData func(context.Context) error, progress api.Progress) {
	if pinToData == nil {
		return
	}
	if err := pinToData(ctx); err != nil {
		progress.Stream("Warning: a service's constraint does not follow its volumes yet: " + apierror.Sentence(err) + "\n")
	}
}

// ReplicaWaiter waits for replicas to start after they were rebound. Whether they then work is for package verdict to say.
type ReplicaWaiter struct {
	Store store.Store
	// UsesNewVolumes tells a task on the transferred volumes from its predecessor, which may still be listed as running.
	UsesNewVolumes func(*object.Task) bool
	// SkipStopped silently passes over a replica none of whose tasks is meant to run, as in a service that is scaled to zero.
	SkipStopped bool

	// OnFailed, if set, ends the wait for a replica once a task has failed on the new volumes.
	OnFailed func(replica object.Replica)
	// OnStarted is called when a replica runs, or has completed as a job.
	OnStarted func(replica object.Replica)
	// OnTimeout is called for a replica that has not started in time. status is its newest task's error or state.
	OnTimeout func(replica object.Replica, status string)
}

// Wait waits for all replicas, for at most startTimeout.
func (w ReplicaWaiter) Wait(ctx context.Context, replicas []object.Replica) {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()

	var pending []*startingReplica
	for _, replica := range replicas {
		pending = append(pending, &startingReplica{Replica: replica})
	}
	_ = Poll(ctx, startPollInterval, func() (bool, error) {
		pending = slices.DeleteFunc(pending, func(replica *startingReplica) bool { return w.observe(ctx, replica) })
		return len(pending) == 0, nil
	})

	for _, replica := range pending {
		w.OnTimeout(replica.Replica, replica.status)
	}
}

// startingReplica is what a ReplicaWaiter has seen of a replica.
type startingReplica struct {
	object.Replica
	status string // of the newest task
}

// observe reads a replica's tasks, and reports whether the wait for it is over.
func (w ReplicaWaiter) observe(ctx context.Context, replica *startingReplica) (isOver bool) {
	tasks, err := w.tasksOf(ctx, replica.Replica)
	if err != nil {
		return false
	}

	hasFailed := func(task *object.Task) bool {
		return len(task.Life().FailuresSince(task.Run)) > 0 && w.UsesNewVolumes(task)
	}
	if w.OnFailed != nil && slices.ContainsFunc(tasks, hasFailed) {
		w.OnFailed(replica.Replica)
		return true
	}

	if w.SkipStopped {
		tasks = slices.DeleteFunc(tasks, func(task *object.Task) bool { return !isActive(task) })
	}
	if len(tasks) == 0 {
		return w.SkipStopped
	}

	task := tasks[len(tasks)-1]
	replica.status = cmp.Or(task.Status.Err, task.Waiting, string(task.State()))
	hasStarted := task.State() == swarm.TaskStateRunning || task.State() == swarm.TaskStateComplete
	if !hasStarted || !task.Wanted() || !w.UsesNewVolumes(task) {
		return false
	}
	w.OnStarted(replica.Replica)
	return true
}

// tasksOf returns a replica's tasks, the oldest first.
func (w ReplicaWaiter) tasksOf(ctx context.Context, replica object.Replica) ([]*object.Task, error) {
	services, err := object.Services(ctx, w.Store, store.ReadLocal)
	i := slices.IndexFunc(services, func(service *object.Service) bool { return service.Spec.Name == replica.Service })
	if err != nil || i < 0 {
		return nil, err
	}

	tasks, err := object.Tasks(ctx, w.Store, store.ReadLocal)
	tasks = slices.DeleteFunc(tasks, func(task *object.Task) bool { return !isTaskOf(task, services[i], replica) })
	slices.SortFunc(tasks, object.Older)
	return tasks, err
}

// ReplicaNames returns the names that users know replicas by, such as db.1.
func ReplicaNames(replicas []object.Replica) []string {
	var names []string
	for _, replica := range replicas {
		names = append(names, replica.String())
	}
	return names
}
