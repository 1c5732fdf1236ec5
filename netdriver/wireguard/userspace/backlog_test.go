package userspace

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestBacklog: a full backlog waits for a slow delivery however long that takes, but only briefly for dropped packets.
func TestBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b backlog
		check := func(what string, want time.Duration) {
			t.Helper()
			start := time.Now()
			b.wait()
			if got := time.Since(start); got != want {
				t.Errorf("%s: waited %v, want %v", what, got, want)
			}
		}

		b.add(maxBacklog - 1)
		check("with room", 0)

		b.add(1)
		b.begin()
		go func() {
			<-time.After(time.Second)
			b.end(maxBacklog)
		}()
		check("behind a slow delivery", time.Second)

		b.add(maxBacklog)
		check("behind dropped packets", stall)
		check("afterwards", 0)
	})
}
