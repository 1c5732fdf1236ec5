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

// A collection follows a removal after collectAfter, so that a burst of them shares one. Other changes can leave garbage too, such
// as a tag that moves, and are collected after each collectEvery.
const (
	collectAfter = time.Second
	collectEvery = 100
)

// collector schedules the embedded containerd's garbage collections. Unlike containerd's own scheduler it misses no removal,
// and can tell when no collection runs.
type collector struct {
	db      *metadata.DB
	due     wait.Wakeup
	changes atomic.Int64
	running sync.RWMutex // locked by a collection, and for reading by between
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

// run collects once, and then whenever it is due, until ctx ends.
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
	case <-c.due: // this collection covers it
	default:
	}
	stats, err := c.db.GarbageCollect(context.WithoutCancel(ctx)) // one that is cut short forgets which files are left to delete
	if err != nil {
		c.due.Send()
	}
	return stats, err
}

// between runs fn in one transaction if no collection runs, and else without. A collection would delete a layer whose record is
// not committed yet, and takes containerd's locks in the other order.
func (c *collector) between(ctx context.Context, fn func(context.Context) error) error {
	if !c.running.TryRLock() {
		return fn(ctx)
	}
	defer c.running.RUnlock()
	return c.db.Update(func(tx *bolt.Tx) error { return fn(boltutil.WithTransaction(ctx, tx)) })
}
