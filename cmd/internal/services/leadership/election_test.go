package leadership

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minictl/minictl/cluster/store/memstore"
)

func TestElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shared := memstore.New()
		var hears atomic.Bool
		hears.Store(true)

		join := func(id string) (Election, context.CancelFunc) {
			e := Election{Log: slog.New(slog.DiscardHandler), Store: shared, Node: func() string { return id }, Alive: func(string) bool { return hears.Load() }}
			ctx, stop := context.WithCancel(t.Context())
			go e.Run(ctx)
			return e, stop
		}
		pass := func(d time.Duration) { time.Sleep(d) } //nolint:forbidigo // virtual time

		worker, _ := join("")
		a, stopA := join("a")
		pass(time.Second)
		b, _ := join("b")

		_, before, _ := shared.Range(t.Context(), "", true)
		pass(time.Minute)
		if _, now, _ := shared.Range(t.Context(), "", true); now != before || !a.IsLeader(t.Context()) {
			t.Errorf("while all is well, the revision goes from %d to %d, and a leads: %v", before, now, a.IsLeader(t.Context()))
		}

		hears.Store(false)
		for range 600 {
			if pass(100 * time.Millisecond); !a.IsLeader(t.Context()) || b.IsLeader(t.Context()) {
				t.Fatal("the lead changes hands although its holder reaches the store")
			}
		}

		stopA()
		pass(2*challengeTimeout + time.Second)
		if !b.IsLeader(t.Context()) || a.IsLeader(t.Context()) || worker.IsLeader(t.Context()) {
			t.Error("b has not succeeded the dead leader")
		}
	})
}
