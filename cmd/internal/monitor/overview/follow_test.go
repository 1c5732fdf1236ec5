package overview

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/edge/traffic"
	"github.com/minictl/minictl/runtime/wait"
)

func TestFollowerIsQuickAndCostsNothingWhenIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int64
		var isFull, isFailing atomic.Bool
		report := func(node string) Report {
			if node == "h7" && isFull.Load() {
				return Report{}.withDisk(0, 1<<40)
			}

			// The visitors move from all hosts to h9, which fails them. The others' old successes must not hide that.
			var samples []traffic.Sample
			for age := range 4 {
				if !isFailing.Load() {
					samples = append(samples, traffic.Sample{Age: age, Requests: 100, Errors: 1})
				} else if node == "h9" {
					samples = append(samples, traffic.Sample{Age: age, Requests: 100, Errors: 100})
				}
			}
			return Report{Traffic: map[string][]traffic.Sample{"shop.test": samples}}
		}

		var follower Follower
		var names []string
		for i := range 50 {
			name := fmt.Sprint("h", i)
			names = append(names, name)
			go Notifier{
				Report:   func(context.Context, Request) (Report, error) { return report(name), nil },
				Probed:   func() []string { return nil },
				Follower: func() string { return "h0" },
				Notify: func(_ context.Context, _ string, n Notice) error {
					calls.Add(1)
					follower.Note(name, n)
					return nil
				},
			}.Run(t.Context())
		}

		o := New(Config{
			Cluster:  &cluster{status: hosts(names...)},
			Services: &cluster{},
			Routes: func(context.Context) ([]api.RouteStatus, error) {
				return []api.RouteStatus{{Route: api.Route{Host: "shop.test"}, Wanted: 1}}, nil
			},
			Found: func(context.Context) []api.Finding {
				calls.Add(50)
				return nil
			},
			Ask: func(_ context.Context, node string, _ Request) (Report, error) {
				calls.Add(1)
				return report(node), nil
			},
		})
		follow := func(d time.Duration, wantFindings int, maxCalls int64) {
			t.Helper()
			calls.Store(0)
			var v View
			for range d / (5 * time.Second) {
				wait.Sleep(t.Context(), 5*time.Second)
				v, _ = follower.Look(t.Context(), o)
			}
			if len(v.Findings) != wantFindings || calls.Load() > maxCalls {
				t.Fatalf("after %s and %d calls: %+v", d, calls.Load(), v.Findings)
			}
		}

		follow(3*time.Minute, 0, 150)
		follow(10*time.Minute, 0, 0)
		isFull.Store(true)
		follow(15*time.Second, 1, 4)
		isFull.Store(false)
		follow(15*time.Second, 0, 4)
		isFailing.Store(true)
		follow(20*time.Second, 1, 110)
		isFailing.Store(false)
		follow(20*time.Second, 0, 110)
		follow(time.Minute, 0, 0)
	})
}
