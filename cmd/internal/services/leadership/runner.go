// Package leadership runs the loops that only one host of a cluster should run, such as the orchestrator of services.
//
// A Runner starts them when its host becomes the leader, and cancels their context when it no longer is. With raft, that is raft's
// leader. An external store has none, so its hosts hold an Election.
package leadership

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/minictl/minictl/runtime/wait"
)

const (
	// pollInterval is how often a Runner checks whether its host leads.
	pollInterval = 250 * time.Millisecond
	// maxRestartDelay is the longest pause before a failed loop is started again.
	maxRestartDelay = 10 * time.Second
)

// Loop is work that the leader does for the whole cluster.
type Loop struct {
	// Name identifies the loop in the log.
	Name string
	// Run works until ctx ends. It is called anew for each term of leadership, and again if it returns early, but never twice at once.
	Run func(ctx context.Context) error
}

// Runner runs loops while its host is the leader.
type Runner struct {
	Log *slog.Logger
	// IsLeader reports whether this host is the leader now.
	IsLeader func() bool
}

// Run starts the loops for each term of this host. It returns when ctx has ended and all loops have returned.
func (r Runner) Run(ctx context.Context, loops ...Loop) {
	var running sync.WaitGroup
	defer running.Wait()

	// Each loop waits only for its own run of the previous term, so that one which is slow to end does not delay the others.
	slots := make([]chan struct{}, len(loops))
	for i := range slots {
		slots[i] = make(chan struct{}, 1)
	}

	for r.awaitLeadership(ctx, true) {
		termCtx, endTerm := context.WithCancel(ctx)
		termCtx = context.WithValue(termCtx, termKey{}, term{isLeader: r.IsLeader, end: endTerm})
		for i, loop := range loops {
			running.Go(func() {
				slots[i] <- struct{}{}
				r.keepRunning(termCtx, loop)
				<-slots[i]
			})
		}

		r.awaitLeadership(termCtx, false)
		endTerm()
	}
}

// awaitLeadership waits until IsLeader returns want. It returns false if ctx has ended.
func (r Runner) awaitLeadership(ctx context.Context, want bool) bool {
	for ctx.Err() == nil && r.IsLeader() != want {
		wait.Sleep(ctx, pollInterval)
	}
	return ctx.Err() == nil
}

// keepRunning runs a loop until ctx ends, and restarts the loop whenever it returns before that.
func (r Runner) keepRunning(ctx context.Context, loop Loop) {
	backoff := wait.Backoff{Min: pollInterval, Max: maxRestartDelay}
	for ctx.Err() == nil {
		started := time.Now()
		runCtx, cancel := context.WithCancel(ctx)
		err := loop.Run(runCtx)
		cancel() // ends the watches of a loop that has returned early
		if err != nil && ctx.Err() == nil {
			r.Log.Warn("a loop of the leader has failed; will restart it", "loop", loop.Name, "err", err)
		}

		if time.Since(started) > maxRestartDelay {
			backoff.Reset()
		}
		backoff.Sleep(ctx)
	}
}

// term is one period of leadership. The context of a Loop carries it under termKey.
type term struct {
	isLeader func() bool
	end      context.CancelFunc
}

type termKey struct{}

// Confirm reports whether the term of a Loop's context still lasts, and ends that context at once if the host no longer leads.
// A loop calls it before each round of work.
//
// By itself, the context ends up to pollInterval after the leadership, and until then the store would forward the loop's writes
// to the new leader. A host that has just joined a cluster, for example, would orchestrate that cluster without knowing yet which
// members are alive.
func Confirm(ctx context.Context) bool {
	if current, ok := ctx.Value(termKey{}).(term); ok && !current.isLeader() {
		current.end()
	}
	return ctx.Err() == nil
}
