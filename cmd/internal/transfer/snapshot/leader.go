package snapshot

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/services/leadership"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/runtime/volume"
	"github.com/minictl/minictl/runtime/wait"
)

// A snapshot is a dated copy of a volume. An instance is a volume on one particular host. Hosts can have unrelated
// instances of the same name. A lineage identifies a volume through all its moves and restores. Each restore makes a new
// generation of the lineage, which supersedes the earlier ones.
//
// A binding is the cluster's record that ties a replica to one host's volume. The replica is then "bound", and runs only
// on that host.

const (
	// reconcileInterval is how often the leader checks for work.
	reconcileInterval = 2 * time.Second
	// maxRetryDelay is the longest wait after a scheduled snapshot has failed.
	maxRetryDelay = 5 * time.Minute
	// maxFailureLength is how many characters of an error are stored in a schedule.
	maxFailureLength = 500
)

// leaderLoop is the coordinator's state for one term of its host as the cluster's leader.
type leaderLoop struct {
	*Coordinator
	running sync.WaitGroup

	mu          sync.Mutex
	busySources map[string]bool             // by node ID: a host's containers are frozen for only one snapshot at a time
	nextAttempt map[lineage]time.Time       // for each volume; by this host's clock, because the source's clock may be wrong
	retiring    map[supersedeRequest]string // the requests in flight, each with the ID of the node that it went to
}

// Lead takes the scheduled snapshots, and retires the volumes that restores have superseded. It is a leadership.Loop: ctx ends with
// this host's leadership, which cancels the snapshots in progress.
func (c *Coordinator) Lead(ctx context.Context) error {
	l := &leaderLoop{
		Coordinator: c,
		busySources: map[string]bool{},
		nextAttempt: map[lineage]time.Time{},
		retiring:    map[supersedeRequest]string{},
	}
	defer l.running.Wait()

	var idleRevision store.Revision
	for wait.Sleep(ctx, reconcileInterval) {
		// While there is no work and the store does not change, a round costs only this read.
		_, revision, err := c.cfg.Store.Range(ctx, object.KeySchedule, store.ReadLocal)
		if err != nil || revision == idleRevision {
			continue
		}

		v, err := c.loadView(ctx, store.ReadLocal)
		if err != nil {
			c.cfg.Log.Debug("cannot look for due copies", "err", err)
			continue
		}

		if !leadership.Confirm(ctx) {
			return nil
		}
		l.startDueSnapshots(ctx, v)
		hasSuperseded := l.retireSupersededVolumes(ctx, v)
		if !hasSuperseded && len(v.schedules) == 0 {
			idleRevision = revision
		}
	}
	return nil
}

// startDueSnapshots starts the snapshots that are due in the background, the most overdue first.
func (l *leaderLoop) startDueSnapshots(ctx context.Context, v *view) {
	l.mu.Lock()
	defer l.mu.Unlock()

	instances := v.instances()
	slices.SortStableFunc(instances, func(a, b instance) int { return l.nextAttempt[a.lineage()].Compare(l.nextAttempt[b.lineage()]) })

	for _, inst := range instances {
		sched := v.scheduleOf(inst)
		now := time.Now()
		canStart := transfer.IsUp(inst.node) && !l.busySources[inst.node.ID] && !inst.Restoring
		if sched == nil || !canStart || !v.isDue(inst, sched, l.nextAttempt[inst.lineage()], now) {
			continue
		}

		l.busySources[inst.node.ID] = true
		l.running.Go(func() {
			next := now.Add(sched.Every)
			if err := l.takeScheduledSnapshot(ctx, v, inst, sched); err != nil {
				next = time.Now().Add(min(sched.Every, maxRetryDelay))
			}

			l.mu.Lock()
			defer l.mu.Unlock()
			delete(l.busySources, inst.node.ID)
			l.nextAttempt[inst.lineage()] = next
		})
	}
}

// isDue reports whether a volume needs a snapshot now. nextAttempt is zero unless this leader has tried before.
func (v *view) isDue(inst instance, sched *object.Schedule, nextAttempt, now time.Time) bool {
	// A wait of more than one interval is void: the schedule has been shortened since.
	if remaining := nextAttempt.Sub(now); remaining > 0 && remaining <= sched.Every {
		return false
	}

	snapshots := v.trustedSnapshotsOf(inst.lineage())
	if len(snapshots) == 0 {
		return true
	}
	age := now.Sub(snapshots[0].Time)
	isFromFuture := age < -sched.Every // a clock was wrong, so the real age is unknown
	return isFromFuture || age >= sched.Every
}

// takeScheduledSnapshot takes a snapshot, and records the outcome in the schedule.
func (l *leaderLoop) takeScheduledSnapshot(ctx context.Context, v *view, inst instance, sched *object.Schedule) error {
	job, err := v.planSnapshot(inst, sched)
	if err == nil {
		err = l.runJob(ctx, v, job, discardProgress{})
	}
	if ctx.Err() != nil {
		// This host no longer leads. That is no failure of the schedule: the next leader takes the snapshot.
		return err
	}

	var failure string
	if err != nil {
		l.cfg.Log.Warn("a scheduled copy has failed", "volume", inst.Name, "err", err)
		failure = untrusted.Clip(apierror.Sentence(err), maxFailureLength)
	}
	if err := l.setScheduleFailure(ctx, sched.Volume, failure); err != nil {
		l.cfg.Log.Debug("cannot record how a copy went", "volume", inst.Name, "err", err)
	}
	return err
}

// retireSupersededVolumes tells hosts, in the background, to make their superseded volumes read-only. It reports whether any host has
// such a volume.
func (l *leaderLoop) retireSupersededVolumes(ctx context.Context, v *view) (found bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, node := range v.Nodes {
		for _, req := range v.supersededVolumes(node) {
			found = true
			if !transfer.IsUp(node) || l.retiring[req] == node.ID {
				continue
			}

			l.retiring[req] = node.ID
			l.running.Go(func() {
				if _, err := callHost(ctx, l.Coordinator, callSupersede, node, req); err != nil {
					l.cfg.Log.Debug("cannot retire a superseded volume yet", "volume", req.Volume.Name, "node", node.ID, "err", err)
				}

				l.mu.Lock()
				defer l.mu.Unlock()
				delete(l.retiring, req)
			})
		}
	}
	return found
}

// supersededVolumes returns a node's writable volumes that have a successor on another host, as when the node returns after its volume
// was restored elsewhere.
func (v *view) supersededVolumes(node object.Node) []supersedeRequest {
	var requests []supersedeRequest
	for _, reported := range node.Volumes {
		inst := instance{node: node, Instance: reported}
		// A volume that a replica is bound to stays in service, whatever other hosts have.
		if !inst.isInService() || v.isBound(inst) {
			continue
		}
		if hostname := v.findSuccessor(inst); hostname != "" {
			requests = append(requests, supersedeRequest{Volume: reported, SuccessorHost: hostname})
		}
	}
	return requests
}

// findSuccessor returns the name of a host with a later generation of a volume, or "". Each restore makes a new generation.
func (v *view) findSuccessor(inst instance) (hostname string) {
	for _, node := range v.Nodes {
		// A worker's report alone is not trusted.
		if !node.Worker && volume.Supersedes(instanceOn(node, inst.Name).ID, inst.ID) {
			hostname = node.Name()
		}
	}
	for _, binding := range v.bindingsOf(inst.lineage()) {
		// Two hosts can each have made a generation of the same number. The generation with the replica wins.
		isOtherInstance := binding.Node != inst.node.ID && binding.ID != inst.ID
		if isOtherInstance && volume.CompareGenerations(binding.ID, inst.ID) >= 0 {
			hostname = binding.Host
		}
	}
	return hostname
}
