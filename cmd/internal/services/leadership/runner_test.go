package leadership

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minictl/minictl/runtime/wait"
)

// countingLoop counts its runs. Each takes stopTime to end.
type countingLoop struct {
	started, running atomic.Int32
	stopTime         time.Duration
}

func (l *countingLoop) run(ctx context.Context) error {
	l.started.Add(1)
	l.running.Add(1)
	defer l.running.Add(-1)

	<-ctx.Done()
	wait.Sleep(context.WithoutCancel(ctx), l.stopTime)
	return nil
}

func (l *countingLoop) check(t *testing.T, when string, started, running int32) {
	t.Helper()
	if l.started.Load() != started || l.running.Load() != running {
		t.Errorf("%s: started %d times and runs %d times, want %d and %d", when, l.started.Load(), l.running.Load(), started, running)
	}
}

func TestLoopsRunWhileTheHostLeads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var isLeader atomic.Bool
		leadFor := func(leads bool, d time.Duration) {
			isLeader.Store(leads)
			wait.Sleep(t.Context(), d)
		}

		quick, slow := &countingLoop{}, &countingLoop{stopTime: time.Minute}
		ctx, cancel := context.WithCancel(t.Context())
		returned := make(chan struct{})
		go func() {
			defer close(returned)
			Runner{IsLeader: isLeader.Load}.Run(ctx, Loop{Run: quick.run}, Loop{Run: slow.run})
		}()

		leadFor(false, time.Second)
		quick.check(t, "on a follower", 0, 0)
		leadFor(true, time.Second)
		quick.check(t, "on the leader", 1, 1)
		leadFor(false, time.Second)
		quick.check(t, "after the term", 1, 0)

		leadFor(true, time.Second)
		quick.check(t, "beside a loop that is still ending", 2, 1)
		slow.check(t, "while it is still ending", 1, 1)
		leadFor(true, time.Minute)
		slow.check(t, "once it has ended", 2, 1)

		cancel()
		<-returned
		slow.check(t, "when Run returns", 2, 0)
	})
}

func TestFailedLoopRestartsWithBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()

		runs := 0
		runner := Runner{Log: slog.New(slog.DiscardHandler), IsLeader: func() bool { return true }}
		runner.Run(ctx, Loop{Run: func(context.Context) error {
			runs++
			return errors.New("broken")
		}})

		// The pauses are 0.25, 0.5, 1, 2, 4, 8 and 10 seconds.
		if runs != 8 {
			t.Errorf("ran %d times, want 8", runs)
		}
	})
}

func TestConfirmEndsTheTermBeforeTheNextPoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var isLeader atomic.Bool
		isLeader.Store(true)

		terms := make(chan context.Context)
		go Runner{IsLeader: isLeader.Load}.Run(t.Context(), Loop{Run: func(ctx context.Context) error {
			terms <- ctx
			<-ctx.Done()
			return nil
		}})

		first := <-terms
		synctest.Wait()
		isLeader.Store(false)
		if Confirm(first) || first.Err() == nil {
			t.Fatal("the term of a former leader goes on")
		}

		isLeader.Store(true)
		second := <-terms
		if Confirm(first) || !Confirm(second) {
			t.Errorf("after a re-election, the first term lasts: %v, and the second: %v", Confirm(first), Confirm(second))
		}
	})
}
