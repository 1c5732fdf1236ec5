package endpointsync

import (
	"context"
	"sync"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/liveness"
	"github.com/minictl/minictl/runtime/wait"
)

// Each host owns the records of its containers' names and addresses, and sends them to the other members. A digest
// lists the version that a member holds of each host's records. A catch-up exchanges all own records with one member. A
// member is Alive while its daemon runs (the states Up and Busy), and HostUp while its containers are taken to run.

// event is one piece of work for Run. Exactly one field is set.
type event struct {
	change   *liveness.Change // a member's state has changed
	behind   node.ID          // this member has not acknowledged this host's latest records
	versions *versions        // another member's digest has arrived by gossip
	members  bool             // just call OnMembers
}

// affectsMembers reports whether the event requires a call of OnMembers. A change between Up and Busy does not.
func (ev event) affectsMembers() bool {
	if ev.members {
		return true
	}
	return ev.change != nil && (!ev.change.Was.Alive() || !ev.change.Now.Alive())
}

// StateChanged reports a change of a member's state. It does not block.
func (r *Replicator) StateChanged(c liveness.Change) {
	if !c.Now.HostUp() {
		r.table.markUnconfirmed(c.ID)
	}
	r.events.add(event{change: &c})
}

// NotifyMembers schedules a call of OnMembers. It does not block.
func (r *Replicator) NotifyMembers() { r.events.add(event{members: true}) }

// Run handles events in order and saves the remote records until ctx ends. Calls to members run concurrently, so that a
// slow member delays no other.
func (r *Replicator) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { r.saveLoop(ctx) })

	for {
		select {
		case <-r.events.wake:
		case <-ctx.Done():
			return
		}

		changed := false
		for _, ev := range r.events.take() {
			changed = changed || ev.affectsMembers()
			r.handle(ctx, &wg, ev)
		}
		if changed {
			r.reportMembers()
		}
	}
}

func (r *Replicator) handle(ctx context.Context, wg *sync.WaitGroup, ev event) {
	switch {
	case ev.change != nil:
		r.handleStateChange(ctx, wg, *ev.change)
	case ev.behind != "":
		r.events.coalesce(wg, ev.behind, func(more <-chan struct{}) { r.catchUp(ctx, ev.behind, more) })
	case ev.versions != nil:
		wg.Go(func() { r.compare(ctx, *ev.versions) })
	}
}

// handleStateChange suspends or restores a member's records, and exchanges records with a member that has come up.
func (r *Replicator) handleStateChange(ctx context.Context, wg *sync.WaitGroup, c liveness.Change) {
	// The records are unchanged, but Owned.Alive, Owned.Awaited and the set of saved records depend on the owner's
	// state. GivenUp means that the owner has now been down for the whole failover delay.
	if c.Was.HostUp() != c.Now.HostUp() || c.GivenUp {
		r.table.changed.Send()
		r.NotifyChanged(ctx, r.table.networks(c.ID))
	}

	switch {
	// Final means that the member has been probed and found down. Check again, since it may have come back meanwhile.
	case c.Final && !r.host.StateOf(c.ID).Alive():
		r.table.markSynced(c.ID) // CaughtUp must not wait for a member that is gone
	case c.Now.Alive() && !c.Was.Alive():
		r.events.coalesce(wg, c.ID, func(more <-chan struct{}) { r.catchUp(ctx, c.ID, more) })
	}
}

// queue is an unbounded queue of events, so that gossip never blocks.
type queue struct {
	wake wait.Wakeup

	mu      sync.Mutex
	pending []event
	behind  map[node.ID]wait.Wakeup // running catch-ups; a send requests one more run
}

func newQueue() *queue {
	return &queue{wake: wait.NewWakeup(), behind: map[node.ID]wait.Wakeup{}}
}

func (q *queue) add(ev event) {
	q.mu.Lock()
	q.pending = append(q.pending, ev)
	q.mu.Unlock()
	q.wake.Send()
}

func (q *queue) take() []event {
	q.mu.Lock()
	defer q.mu.Unlock()
	taken := q.pending
	q.pending = nil
	return taken
}

// coalesce runs catchUp for a member, one run at a time. Any number of requests during a run cause one more run.
func (q *queue) coalesce(wg *sync.WaitGroup, id node.ID, catchUp func(more <-chan struct{})) {
	q.mu.Lock()
	defer q.mu.Unlock()

	if more := q.behind[id]; more != nil {
		more.Send()
		return
	}

	more := wait.NewWakeup()
	q.behind[id] = more
	again := func() bool {
		q.mu.Lock()
		defer q.mu.Unlock()
		select {
		case <-more:
			return true
		default:
			delete(q.behind, id)
			return false
		}
	}

	wg.Go(func() {
		catchUp(more)
		for again() {
			catchUp(more)
		}
	})
}

func (r *Replicator) reportMembers() {
	r.reporting.Lock()
	defer r.reporting.Unlock()
	if h := r.handlers.Load(); h != nil && h.OnMembers != nil {
		h.OnMembers()
	}
}
