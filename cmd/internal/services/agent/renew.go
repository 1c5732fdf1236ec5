package agent

import (
	"context"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/replica"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
	"github.com/minictl/minictl/cmd/internal/services/volumebinding"
)

// Under Swarm's rules a restart takes a new container. That needs a leader: other hosts know a replica by its container, and only the
// leader can pass on a kept address. Without one, the same container starts again.

// maxEarlier bounds a task's status if the history has a high limit, or none. The leader's next task then takes the history on.
const maxEarlier = 20

// mayRenew reports whether this host can give a task its next container after an exit. Otherwise the task ends, and the leader replaces
// it: as in Swarm, a restart takes the service's present spec, and leaves a host on which the replica cannot work.
func (r *runner) mayRenew(ctx context.Context, t *object.Task, o observed, exit replica.Run) bool {
	ended := *t
	ended.Status = withExit(r.reported, o, exit)
	ended.Status.State, ended.Status.Time = exit.TaskState(), exit.End
	takesNewTasks := r.a.isActive(ctx) && !r.a.storeIsFull()
	if !takesNewTasks || schedule.ShouldTryOtherHosts(&ended) || len(r.reported.Earlier) >= maxEarlier {
		return false
	}

	service, err := r.a.service(ctx, t.Service)
	return err == nil && service != nil && service.Version == t.Version
}

// isActive reports whether this host is neither paused nor drained.
func (a *Agent) isActive(ctx context.Context) bool {
	var spec struct{ Availability swarm.NodeAvailability }
	_, err := store.GetJSON(ctx, a.cfg.Store, keyspace.SpecPrefix+a.cfg.Node(), store.ReadLocal, &spec)
	return err == nil && (spec.Availability == "" || spec.Availability == swarm.NodeAvailabilityActive)
}

// findRenewed looks for the container of a renewal. An earlier daemon may have created it, and this host's copy of the store not
// have shown that when the runner began.
func (r *runner) findRenewed(ctx context.Context, t *object.Task) error {
	if r.container != "" || t.Status.Renewal.Run == 0 {
		return nil
	}
	found, err := r.a.containers(ctx)
	r.container = found[t.DockerID()].ID
	return err
}

// renew leaves the exited container behind, and begins the next run without one. The runner's next step creates it.
func (r *runner) renew(t *object.Task, o observed, ended replica.Run, attempts replica.Attempts) {
	left := object.EarlierContainer{ID: r.container, Renewal: r.reported.Renewal, Exit: ended, Networks: r.reported.Networks}
	next := r.nextRun(o, ended, attempts)
	next.Earlier = append(slices.Clone(next.Earlier), left)
	next.Renewal = object.Renewal{Run: next.Run, Time: next.Time}
	next.Container, next.ExitCode = "", 0
	if !volumebinding.PassesOnVolumes(t) {
		next.Anonymous = nil
	}

	r.a.removeFiles(r.id) // their templates may name the task
	r.container, r.filled = "", false
	r.served, r.fault = false, fault{}
	r.pending = pendingRestart{due: time.Now().Add(ended.Delay), earliest: time.Now().Add(ended.Delay)}
	r.reported = next
	r.a.reporter.put(r.id, next)
}

// tendEarlierContainers removes those that have left the history, and stops one that a user has started beside its successor.
func (r *runner) tendEarlierContainers(ctx context.Context, t *object.Task) {
	for _, earlier := range r.reported.Earlier {
		if t.HasForgotten(earlier) {
			r.a.removeContainer(ctx, earlier.ID, r.disposable || !volumebinding.PassesOnVolumes(t))
		} else if err := r.a.stopIfActive(ctx, earlier.ID); err != nil {
			r.a.log.Debug("cannot stop a task's earlier container", "task", r.id, "container", earlier.ID, "err", err)
		}
	}
	if ctx.Err() == nil {
		r.reported.Earlier = slices.DeleteFunc(slices.Clone(r.reported.Earlier), t.HasForgotten)
	}
}
