package inventory

import (
	"context"
	"reflect"
	"testing"
	"testing/synctest"
	"time"
)

// TestBackoff follows the waits of a container that fails at once, then works for a while, then fails again.
func TestBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c Backoff
		ready := make(chan struct{})
		close(ready)
		var waits []time.Duration
		for _, ran := range []time.Duration{0, 0, time.Second, 10 * time.Second, 0} {
			c.Next(ran)
			began := time.Now()
			if !c.Arm(t.Context()).Wait(ready) {
				t.Fatal("called off by nobody")
			}
			waits = append(waits, time.Since(began))
		}

		want := []time.Duration{100 * time.Millisecond, 200 * time.Millisecond, 400 * time.Millisecond, 100 * time.Millisecond, 200 * time.Millisecond}
		if !reflect.DeepEqual(waits, want) {
			t.Errorf("waits %v, want %v", waits, want)
		}
	})
}

func TestBackoffCancelled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ready := make(chan struct{})
		for name, end := range map[string]func(*Backoff, context.CancelFunc){
			"by a user":       func(c *Backoff, _ context.CancelFunc) { c.Cancel() },
			"by another one":  func(c *Backoff, _ context.CancelFunc) { c.Arm(t.Context()) },
			"by the daemon":   func(_ *Backoff, stop context.CancelFunc) { stop() },
			"while not ready": func(c *Backoff, _ context.CancelFunc) { <-time.After(time.Hour); synctest.Wait(); c.Cancel() },
		} {
			var c Backoff
			ctx, stop := context.WithCancel(t.Context())
			c.Next(0)
			a := c.Arm(ctx)
			over := make(chan bool)
			go func() { over <- a.Wait(ready) }()
			synctest.Wait()
			end(&c, stop)
			if <-over {
				t.Errorf("called off %s, and yet it happened", name)
			}
			stop()
		}
	})
}
