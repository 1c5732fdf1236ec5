package engine

import (
	"context"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	mobycontainer "github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/runtime/container"
)

// TestWatchHealth: probes come at the start interval until the first success, then at the interval, counted from the end
// of the one before.
func TestWatchHealth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := &container.Check{Interval: 30 * time.Second, StartInterval: 5 * time.Second, StartPeriod: time.Minute, Retries: 2}
		began := time.Now()
		h := mobycontainer.Health{Status: mobycontainer.Starting}
		var at []time.Duration
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() {
			defer close(done)
			watchHealth(ctx, k, func() state.Status { return state.Status{Status: container.Status{StartedAt: began, Health: &h}} }, nil,
				func(context.Context) mobycontainer.HealthcheckResult {
					at = append(at, time.Since(began))
					r := mobycontainer.HealthcheckResult{Start: time.Now(), ExitCode: 1}
					<-time.After(2 * time.Second)
					if len(at) == 3 {
						r.ExitCode = 0
					}
					return r
				},
				func(r mobycontainer.HealthcheckResult) { h = k.Apply(h, r, began) })
		}()

		<-time.After(2 * time.Minute)
		cancel()
		<-done
		want := []time.Duration{5 * time.Second, 12 * time.Second, 19 * time.Second, 51 * time.Second, 83 * time.Second, 115 * time.Second}
		if !reflect.DeepEqual(at, want) {
			t.Errorf("probes at %v, want %v", at, want)
		}

		if h.Status != mobycontainer.Unhealthy || h.FailingStreak != 3 {
			t.Errorf("health %+v", h)
		}
	})
}

func TestClippedBuffer(t *testing.T) {
	b := clippedBuffer{limit: 4}
	for _, s := range []string{"ab", "cd", "ef"} {
		if n, err := b.Write([]byte(s)); n != 2 || err != nil {
			t.Errorf("wrote %d, %v", n, err)
		}
	}
	if got := b.String(); got != "abcd..." {
		t.Errorf("kept %q", got)
	}
}

func TestEarlyProbesUseNoRetries(t *testing.T) {
	for readyAfter, want := range map[time.Duration]time.Duration{
		50 * time.Millisecond: 100 * time.Millisecond, 7 * time.Second: 7278125 * time.Microsecond, time.Hour: time.Minute,
	} {
		synctest.Test(t, func(t *testing.T) {
			k := &container.Check{Interval: 30 * time.Second, Retries: 2}
			began := time.Now()
			h := mobycontainer.Health{Status: mobycontainer.Starting}
			status := func() state.Status { return state.Status{Status: container.Status{StartedAt: began, Health: &h}} }
			probe := func(context.Context) (r mobycontainer.HealthcheckResult) {
				if time.Since(began) < readyAfter {
					r.ExitCode = 1
				}
				return r
			}

			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			watchHealth(ctx, k, status, func(int) bool { return true }, probe, func(r mobycontainer.HealthcheckResult) {
				if h = k.Apply(h, r, began); h.Status != mobycontainer.Starting {
					cancel()
				}
			})
			if got := time.Since(began); got != want {
				t.Errorf("%s after %s, want a verdict after %s", h.Status, got, want)
			}
		})
	}
}
