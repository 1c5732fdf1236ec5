// Package wait times the rounds of a loop: it sleeps, backs off and wakes up. All parts of the product share it.
package wait

import (
	"context"
	"iter"
	"sync/atomic"
	"time"
)

// Sleep waits for d, and reports whether ctx is still running then. It returns as soon as ctx ends.
func Sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// Every yields each time that d has passed, until ctx ends. A round that takes longer is followed by the next at once.
func Every(ctx context.Context, d time.Duration) iter.Seq[time.Time] {
	return func(yield func(time.Time) bool) {
		tick := time.NewTicker(d)
		defer tick.Stop()

		for {
			select {
			case now := <-tick.C:
				if !yield(now) {
					return
				}
			case <-ctx.Done():
				return
			}
		}
	}
}

// Backoff is a pause that doubles from Min up to Max.
type Backoff struct {
	Min, Max time.Duration

	last time.Duration
}

// Next returns the next pause.
func (b *Backoff) Next() time.Duration {
	b.last = min(max(2*b.last, b.Min), b.Max)
	return b.last
}

// Sleep sleeps for the next pause.
func (b *Backoff) Sleep(ctx context.Context) bool { return Sleep(ctx, b.Next()) }

// Reset makes Min the next pause.
func (b *Backoff) Reset() { b.last = 0 }

// Period is a stretch of time that is measured on the monotonic clock, so setting the system's time does not lengthen
// it. The zero value is a period that has ended. It is safe for concurrent use.
type Period struct{ end atomic.Pointer[time.Time] }

// Begin makes the period last for d from now.
func (p *Period) Begin(d time.Duration) { p.end.Store(new(time.Now().Add(d))) }

// Lasts reports whether the period is not over yet.
func (p *Period) Lasts() bool {
	end := p.end.Load()
	return end != nil && time.Now().Before(*end)
}

// Wakeup asks one loop for another round. Requests made while the loop is busy count as one.
type Wakeup chan struct{}

// NewWakeup returns a Wakeup with no request pending.
func NewWakeup() Wakeup { return make(Wakeup, 1) }

// Send requests a round. It never blocks.
func (w Wakeup) Send() {
	select {
	case w <- struct{}{}:
	default:
	}
}
