package move

import (
	"context"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/pkg/failpoint"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer"
)

// This file runs on the source. A hold is a record in the store that keeps a volume's replicas stopped, and a departure is the source's
// handle on a volume that is moving.

// jobPollInterval is how often a move looks whether a job has ended.
const jobPollInterval = 200 * time.Millisecond

// volumeUser is a container on the source that mounts one of the volumes to be moved.
type volumeUser struct {
	Name    string `json:"name"`
	Service string `json:"service,omitempty"` // empty for a standalone container
	Running bool   `json:"running,omitempty"`
}

func (o *outgoingMove) listVolumeUsers(ctx context.Context) ([]volumeUser, error) {
	containers, err := transfer.ContainersUsing(ctx, o.cfg.Containers, o.names)
	if err != nil {
		return nil, err
	}

	var users []volumeUser
	for _, c := range containers {
		user := volumeUser{Name: transfer.ContainerName(c), Running: transfer.IsRunning(c)}
		if object.IsTaskContainer(user.Name, c.Labels) {
			user.Service = c.Labels[object.LabelServiceName]
		}
		users = append(users, user)
	}
	return users, nil
}

// warnOfAnonymousVolumes tells the user if the volumes' containers also have data in anonymous volumes, which do not move.
func (o *outgoingMove) warnOfAnonymousVolumes(ctx context.Context) error {
	containers, err := transfer.ContainersUsing(ctx, o.cfg.Containers, o.names)
	if err != nil {
		return err
	}

	for _, c := range containers {
		for _, m := range c.Mounts {
			if !slices.Contains(o.names, m.Name) && o.cfg.Volumes.Inventory.AnonymousData(m.Name) {
				o.printf("Warning: %s has files at %s in the anonymous volume %s, which is not copied and stays on %s.",
					transfer.ContainerName(c), m.Destination, m.Name, o.sourceName)
			}
		}
	}
	return nil
}

// letJobsFinish waits for the jobs that run on the volumes, and sends what has changed meanwhile while the other replicas still serve.
func (o *outgoingMove) letJobsFinish(ctx context.Context) error {
	hasWaited, err := o.awaitJobs(ctx)
	if err != nil || !hasWaited {
		return err
	}
	if err := o.sendLivePasses(ctx); err != nil {
		return err
	}
	_, err = o.awaitJobs(ctx)
	return err
}

// awaitJobs waits for the present runs of the jobs on the volumes. It does not wait for later ones, which may follow without a gap.
func (o *outgoingMove) awaitJobs(ctx context.Context) (hasWaited bool, err error) {
	runs, err := o.listRuns(ctx)
	if err != nil {
		return false, err
	}

	for _, run := range runs {
		o.printf("Waiting for the run of %s. To interrupt it: minictl --node %s stop %s", run.Name, o.sourceName, run.ContainerName())
		err := transfer.Poll(ctx, jobPollInterval, func() (bool, error) {
			present, err := o.listRuns(ctx)
			return !slices.ContainsFunc(present, func(task *object.Task) bool { return task.ID == run.ID }), err
		})
		if err != nil {
			return false, err
		}
	}
	return len(runs) > 0, nil
}

// listRuns returns the tasks of jobs that have been told to start on the volumes, and have not ended.
func (o *outgoingMove) listRuns(ctx context.Context) ([]*object.Task, error) {
	tasks, err := object.Tasks(ctx, o.cfg.Store, store.ReadLocal)
	return xslices.Filter(tasks, func(task *object.Task) bool {
		usesVolumes := slices.ContainsFunc(o.names, func(name string) bool { return task.Volumes[name] != "" })
		return task.Node == o.selfID() && task.Desired == swarm.TaskStateComplete && !task.Ended() && usesVolumes
	}), err
}

// stopReplicas returns when no container has the volumes mounted, or can mount them.
func (o *outgoingMove) stopReplicas(ctx context.Context) error {
	if len(o.plan.Replicas) > 0 {
		o.printf("Stopping %s", commaList(transfer.ReplicaNames(o.plan.Replicas)))
	}

	// The leader stops the replicas when it sees the holds in the store: first those that serve no requests, and then the others.
	o.downtimeStart = time.Now()
	if err := o.writeHolds(ctx); err != nil {
		return err
	}
	failpoint.Reach("move-held")

	timeout := transfer.StopTimeout(o.plan.GracePeriod)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	for name, departure := range o.departures {
		// Freeze refuses new mounts, and reports whether the last existing mount has ended.
		err := transfer.Poll(ctx, transfer.DowntimePollInterval, func() (bool, error) { return departure.Freeze(), nil })
		if err != nil {
			return apierror.Conflict("volume %s is still in use after %s: see minictl ps --filter volume=%[1]s", name, timeout)
		}
	}
	return nil
}

// awaitReplicas waits for the replicas to start on the target, and tells the user about each.
func (o *outgoingMove) awaitReplicas(ctx context.Context) {
	waiter := transfer.ReplicaWaiter{
		Store:          o.cfg.Store,
		UsesNewVolumes: func(task *object.Task) bool { return task.Node == o.targetID },
		OnStarted: func(replica object.Replica) {
			downtime := time.Since(o.downtimeStart).Round(10 * time.Millisecond)
			o.printf("%s runs on %s, %s after it was told to stop", replica, o.targetName, downtime)
		},
		OnTimeout: func(replica object.Replica, status string) {
			o.printf("Warning: %s does not run on %s yet (%s). See minictl service ps %s", replica, o.targetName, status, replica.Service)
		},
	}
	waiter.Wait(ctx, o.plan.Replicas)
}
