package background

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"
)

// A failed watch is started again after a pause, with a call of changed for what it missed. Stop waits for its end.
func TestFollowRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begin, watching := time.Now(), make(chan struct{})
		changes, ended := 0, false
		watch := Watch(func(ctx context.Context, _ func()) error {
			if changes == 1 {
				return errors.New("no buffer space available")
			}
			close(watching)
			<-ctx.Done()
			ended = true
			return ctx.Err()
		})

		g := NewGroup()
		g.Loop(func(ctx context.Context) {
			watch.Follow(ctx, slog.New(slog.DiscardHandler), "links", func() { changes++ })
		})
		<-watching
		g.Stop()

		if paused := time.Since(begin); changes != 2 || paused != RetryPause || !ended {
			t.Errorf("%d calls, paused for %v, ended: %v", changes, paused, ended)
		}
	})
}
