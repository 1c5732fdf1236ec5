package inventory

import (
	"context"
	"sync"
	"time"

	"github.com/minictl/minictl/runtime/container"
)

// Backoff is the delay before a container's next automatic restart.
type Backoff struct {
	mu     sync.Mutex
	wait   time.Duration // the last one
	cancel context.CancelFunc
}

// Reset returns to the shortest delay.
func (c *Backoff) Reset() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wait = 0
}

// Next lengthens the delay, or resets it after a run that lasted long enough.
func (c *Backoff) Next(ran time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wait = container.NextDelay(c.wait, ran)
}

// Arm schedules a restart that [Backoff.Cancel], or the end of ctx, cancels.
func (c *Backoff) Arm(ctx context.Context) PendingRestart {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cancel != nil {
		c.cancel() // at most one restart is pending
	}
	ctx, c.cancel = context.WithCancel(ctx)
	return PendingRestart{ctx, c.wait}
}

// Cancel cancels the pending restart, if any.
func (c *Backoff) Cancel() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.cancel != nil {
		c.cancel()
	}
}

// PendingRestart is a restart that waits for its delay.
type PendingRestart struct {
	ctx  context.Context
	wait time.Duration
}

// Wait blocks until the delay is over and ready is closed. It reports false if the restart was cancelled.
func (a PendingRestart) Wait(ready <-chan struct{}) bool {
	timer := time.NewTimer(a.wait)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-a.ctx.Done():
		return false
	}
	select {
	case <-ready:
	case <-a.ctx.Done():
	}
	return a.ctx.Err() == nil
}

// Cancelled reports whether the restart has been cancelled.
func (a PendingRestart) Cancelled() bool { return a.ctx.Err() != nil }
