package ctrd

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/containerd/containerd/v2/core/metadata"
	"github.com/containerd/containerd/v2/core/metadata/boltutil"
	"github.com/containerd/containerd/v2/pkg/gc"
	"github.com/containerd/log"
	bolt "go.etcd.io/bbolt"

	"github.com/minictl/minictl/runtime/wait"
)

const (
	// collectAfter is the delay before a garbage collection, so that a burst of removals shares one collection.
	collectAfter = time.Second
	// collectEvery is the number of metadata changes that triggers a collection even without a removal. Other changes,
	// such as moving a tag, can leave garbage too.
	collectEvery = 100
)

// collector schedules the embedded containerd's garbage collections. Unlike containerd's own scheduler it misses no removal,
// and can tell when no collection runs.
type collector struct {
	db      *metadata.DB
	due     wait.Wakeup // holds at most one pending request for a collection
	changes atomic.Int64
	running sync.RWMutex // write-locked during a collection, read-locked by tryInTransaction
}

func newCollector(db *metadata.DB) *collector {
	c := &collector{db: db, due: wait.NewWakeup()}
	db.RegisterMutationCallback(func(removal bool) {
		if c.changes.Add(1)%collectEvery == 0 || removal {
			c.due.Send()
		}
	})
	return c
}

// run collects once, and then whenever a collection is due, until ctx ends. It pauses before each collection, and
// retries a failed one after a longer pause.
func (c *collector) run(ctx context.Context) {
	for pause := (wait.Backoff{Min: collectAfter, Max: 5 * collectAfter}); pause.Sleep(ctx); {
		if _, err := c.ScheduleAndWait(ctx); err != nil {
			log.G(ctx).WithError(err).Error("garbage collection failed")
			continue
		}

		pause.Reset()
		select {
		case <-c.due:
		case <-ctx.Done():
		}
	}
}

// ScheduleAndWait collects now. containerd calls it for synchronous deletions.
func (c *collector) ScheduleAndWait(ctx context.Context) (gc.Stats, error) {
	c.running.Lock()
	defer c.running.Unlock()

	select {
	case <-c.due: // this collection serves the pending request too
	default:
	}
	// A canceled collection would forget which files are left to delete.
	stats, err := c.db.GarbageCollect(context.WithoutCancel(ctx))
	if err != nil {
		c.due.Send()
	}
	return stats, err
}

// tryInTransaction runs fn in one metadata transaction or, during a garbage collection, without an enclosing
// transaction. The two must not overlap: the collection would delete a layer with an uncommitted record, and it takes
// containerd's locks in the opposite order.
func (c *collector) tryInTransaction(ctx context.Context, fn func(context.Context) error) error {
	if !c.running.TryRLock() {
		return fn(ctx)
	}
	defer c.running.RUnlock()
	return c.db.Update(func(tx *bolt.Tx) error { return fn(boltutil.WithTransaction(ctx, tx)) })
}
