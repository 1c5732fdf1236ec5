// Package background runs the goroutines that outlive a request but not the daemon.
package background

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/minictl/minictl/runtime/wait"
)

// Group is a set of goroutines that are stopped together.
type Group struct {
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// NewGroup returns an empty group.
func NewGroup() *Group {
	ctx, cancel := context.WithCancel(context.Background())
	return &Group{ctx: ctx, cancel: cancel}
}

// Context returns the context that Stop cancels.
func (g *Group) Context() context.Context { return g.ctx }

// Go runs fn in a goroutine that Stop waits for.
func (g *Group) Go(fn func()) { g.wg.Go(fn) }

// Loop is Go for a function that runs until its context ends.
func (g *Group) Loop(run func(context.Context)) { g.Go(func() { run(g.ctx) }) }

// Stop cancels the group's context and waits for its goroutines.
func (g *Group) Stop() {
	g.cancel()
	g.wg.Wait()
}

// RetryPause is the pause before a failed watch is started again.
const RetryPause = 30 * time.Second

// Watch calls changed after each change of something on the host, until ctx ends or watching fails.
type Watch func(ctx context.Context, changed func()) error

// Follow calls changed now and after each change, until ctx ends. If the watch fails, it is logged and started again.
func (w Watch) Follow(ctx context.Context, log *slog.Logger, what string, changed func()) {
	for {
		changed()
		err := w(ctx, changed)
		if ctx.Err() != nil {
			return
		}

		log.Warn("cannot watch this host's "+what, "err", err)
		if !wait.Sleep(ctx, RetryPause) {
			return
		}
	}
}
