package leadership

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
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

func TestFormerLeaderWritesNothing(t *testing.T) {
	shared := memstore.New()
	for _, isLeader := range []bool{false, true} {
		guarded := Runner{IsLeader: func() bool { return isLeader }}.GuardWrites(shared)
		_, err := guarded.Txn(t.Context(), store.Txn{Then: []store.Op{{Key: "key", Value: []byte("value")}}})
		_, written, _ := store.Get(t.Context(), shared, "key", true)
		if written != isLeader || errdefs.IsUnavailable(err) == isLeader {
			t.Errorf("leader %v: written %v, error %v", isLeader, written, err)
		}
	}
}
