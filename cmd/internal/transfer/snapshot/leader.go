package snapshot

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/leadership"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/transfer"
	"github.com/minictl/minictl/runtime/volume"
	"github.com/minictl/minictl/runtime/wait"
)

const (
	// reconcileInterval is how often the leader checks for work.
	reconcileInterval = 2 * time.Second
	// quietInterval replaces reconcileInterval while the store does not change, and no schedule of a user's is about to become due.
	quietInterval = 10 * time.Second
	// maxFailureLength is how many characters of an error are stored in a schedule.
	maxFailureLength = 500
)

// leaderLoop is the coordinator's state for one term of its host as the cluster's leader.
type leaderLoop struct {
	*Coordinator
	running sync.WaitGroup
	// directoriesDueAt says when addDueDirectories is to ask for each directory that has no volume yet.
	directoriesDueAt map[string]time.Time
	abandonedDueAt   time.Time   // for announceAbandoned
	isAnnouncing     atomic.Bool // its calls are in flight

	mu       sync.Mutex
	queue    snapshotQueue
	attempts map[lineage]*attempts
	retiring map[supersedeRequest]string // the requests in flight, each with the ID of the node that it went to
}

// Lead takes the scheduled snapshots, and retires the volumes that restores have superseded. It is a leadership.Loop: ctx ends with
// this host's leadership, which cancels the snapshots in progress.
func (c *Coordinator) Lead(ctx context.Context) error {
	l := &leaderLoop{
		Coordinator: c,
		attempts:    map[lineage]*attempts{},
		retiring:    map[supersedeRequest]string{},
	}
	defer l.running.Wait()

	var idleRevision store.Revision
	var quiet wait.Period
	for wait.Sleep(ctx, reconcileInterval) {
		l.mu.Lock()
		l.queue.beginRound()
		l.mu.Unlock()

		// While there is no work and the store does not change, a round costs only this read.
		_, revision, err := c.cfg.Store.Range(ctx, object.KeySchedule, store.ReadLocal)
		if err != nil || (revision == idleRevision && quiet.Lasts()) {
			continue
		}

		v, err := c.loadViewWithStacks(ctx, store.ReadLocal)
		if err != nil {
			c.cfg.Log.Debug("cannot look for due copies", "err", err)
			continue
		}

		if !leadership.Confirm(ctx) {
			return nil
		}
		l.addDueDirectories(ctx, v, time.Now())
		l.recordDefaults(ctx, v)
		l.deleteEndedCopyGaps(ctx, v)
		l.announceAbandoned(ctx, v, time.Now())
		isIdle := l.startDueSnapshots(ctx, v)
		hasSuperseded := l.retireSupersededVolumes(ctx, v)
		if isIdle && !hasSuperseded {
			idleRevision = revision
			quiet.Begin(quietInterval)
		}
	}
	return nil
}

// startDueSnapshots starts the snapshots that are due in the background, first for the volume that has waited longest. It reports
// whether the next round can wait for quietInterval.
func (l *leaderLoop) startDueSnapshots(ctx context.Context, v *view) (isIdle bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	instances := xslices.Filter(v.instances(), func(inst instance) bool { return v.scheduleOrDefault(inst) != nil })
	scheduled := map[lineage]*attempts{}
	for _, inst := range instances {
		scheduled[inst.lineage()] = cmp.Or(l.attempts[inst.lineage()], &attempts{})
	}
	l.attempts = scheduled
	slices.SortStableFunc(instances, func(a, b instance) int {
		return scheduled[a.lineage()].lastStart.Compare(scheduled[b.lineage()].lastStart)
	})

	isIdle = len(l.queue.covered) == 0
	for _, inst := range instances {
		sched := v.scheduleOrDefault(inst)
		past := scheduled[inst.lineage()]
		if !transfer.IsUp(inst.node) || inst.Restoring || l.queue.isCovered(inst.node, inst.Name) {
			isIdle = isIdle && sched.Default
			continue
		}

		snap, risk := v.usableSnapshot(inst, sched)
		if past.isDue(v, inst, sched, snap, risk, time.Now()) && !l.wouldPauseInVain(v, inst, sched) {
			// The source adds the other volumes that plain containers write to, as it did the last time.
			names := append(v.includedGroup(inst), snap.With...)
			l.queue.waiting = append(l.queue.waiting, &dueSnapshot{view: v, inst: inst, sched: sched, past: past, names: names})
		}
		isDueSoon := risk != "" || past.hasFailed || past.isOld(snap, sched, time.Now().Add(quietInterval))
		isIdle = isIdle && (sched.Default || !isDueSoon)
	}

	isIdle = isIdle && len(l.queue.waiting) == 0
	l.startWaiting(ctx)
	return isIdle
}

// takeScheduledSnapshot takes a snapshot, and records the outcome in the schedule. It returns the names of the snapshot's volumes.
func (l *leaderLoop) takeScheduledSnapshot(ctx context.Context, due *dueSnapshot) (names []string, err error) {
	v, inst, sched := due.view, due.inst, due.sched
	job, err := v.planSnapshot(inst, sched)
	if _, risk := v.usableSnapshot(inst, sched); risk == api.RiskOutdated && sched.Failure == "" {
		// A user who restores one snapshot after the other, in search of the right one, must not lose the oldest each time.
		job.keep = keepAll
	}
	var taken snapshotResult
	if err == nil {
		taken, err = l.runJob(ctx, v, job, discardProgress{})
	}
	if err == nil {
		l.announceSuccessor(ctx, v, taken)
	}

	l.mu.Lock()
	awaitsStartup := due.past.awaitsStartup(err)
	l.mu.Unlock()
	if err == nil || awaitsStartup || ctx.Err() != nil || l.wasMovedOrRestored(ctx, inst) {
		// An interruption is no failure of the schedule. The next round takes the snapshot, or the next leader.
		return taken.names, err
	}

	l.cfg.Log.Warn("a scheduled copy has failed", "volume", inst.Name, "err", err)
	l.recordOutcome(ctx, sched, func(sched *object.Schedule) {
		sched.Failure = untrusted.Clip(apierror.Sentence(err), maxFailureLength)
	})
	return nil, err
}

func (l *leaderLoop) wasMovedOrRestored(ctx context.Context, inst instance) bool {
	storage, err := l.listStorage(ctx, inst.node, inst.Name)
	now := instanceOn(object.Node{Volumes: storage.Instances}, inst.Name)
	return err == nil && (now.Restoring || now.MovedTo != "" || volume.Supersedes(now.ID, inst.ID))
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
