package snapshot

import (
	"context"
	"slices"
	"time"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

// Each round of the leader lists the snapshots that are due. They start as soon as their sources have a free slot, so that a host with
// many volumes does not wait for the next round after each.

const (
	// maxPerSource is how many scheduled snapshots a host takes of its volumes at a time.
	maxPerSource = 4
	// maxDefaultsPerSource is how many of those may be by default. Nobody has asked for the load of more.
	maxDefaultsPerSource = 1
)

// dueSnapshot is a scheduled snapshot that waits or runs.
type dueSnapshot struct {
	view  *view
	inst  instance
	sched *object.Schedule
	past  *attempts
	names []string // of the volumes that it will probably have
}

// snapshotQueue decides which due snapshots may start. Its zero value is empty.
type snapshotQueue struct {
	waiting []*dueSnapshot // the most urgent first
	running []*dueSnapshot
	// covered has the volumes of the snapshots that have run during this round. The round's view may not show these yet.
	covered map[placedVolume]bool
}

type placedVolume struct{ nodeID, name string }

// beginRound must be called before the round's view is loaded. It drops the waiting snapshots, whose view is outdated.
func (q *snapshotQueue) beginRound() {
	q.waiting = nil
	q.covered = map[placedVolume]bool{}
	for _, due := range q.running {
		q.cover(due.inst.node, due.names)
	}
}

func (q *snapshotQueue) cover(source object.Node, names []string) {
	for _, name := range names {
		q.covered[placedVolume{source.ID, name}] = true
	}
}

func (q *snapshotQueue) isCovered(source object.Node, names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return q.covered[placedVolume{source.ID, name}] })
}

// next returns a snapshot that may start, and counts it as running. It returns nil if there is none.
func (q *snapshotQueue) next() *dueSnapshot {
	i := slices.IndexFunc(q.waiting, func(due *dueSnapshot) bool { return q.hasSlot(due) && !q.isCovered(due.inst.node, due.names...) })
	if i < 0 {
		return nil
	}

	due := q.waiting[i]
	q.waiting = slices.Delete(q.waiting, i, i+1)
	q.running = append(q.running, due)
	q.cover(due.inst.node, due.names)
	return due
}

func (q *snapshotQueue) hasSlot(due *dueSnapshot) bool {
	var all, defaults int
	for _, other := range q.running {
		if other.inst.node.ID != due.inst.node.ID {
			continue
		}
		all++
		if other.sched.Default {
			defaults++
		}
	}
	return all < maxPerSource && (!due.sched.Default || defaults < maxDefaultsPerSource)
}

// finish frees a snapshot's slot. names are the volumes that the snapshot has turned out to have.
func (q *snapshotQueue) finish(due *dueSnapshot, names []string) {
	q.running = slices.DeleteFunc(q.running, func(other *dueSnapshot) bool { return other == due })
	q.cover(due.inst.node, names)
}

// startWaiting starts the snapshots that have a slot, in the background. l.mu must be held.
func (l *leaderLoop) startWaiting(ctx context.Context) {
	for ctx.Err() == nil {
		due := l.queue.next()
		if due == nil {
			return
		}

		due.past.lastStart = time.Now()
		l.running.Go(func() {
			names, err := l.takeScheduledSnapshot(ctx, due)

			l.mu.Lock()
			defer l.mu.Unlock()
			due.past.finish(due.sched, err, time.Now())
			l.queue.finish(due, names)
			l.startWaiting(ctx)
		})
	}
}
