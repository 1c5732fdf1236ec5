package leadership

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/runtime/wait"
)

// Follow is the body of a Loop that works on records of the store. It calls work at the start, after each change of a key with one of
// the prefixes, and after the pause that work has returned, unless that is 0. It returns nil once the term has ended.
func Follow(ctx context.Context, s store.Store, prefixes []string, work func() (pause time.Duration)) error {
	var watchers sync.WaitGroup
	ctx, cancel := context.WithCancel(ctx)
	defer watchers.Wait()
	defer cancel()

	changed := wait.NewWakeup()
	for _, prefix := range prefixes {
		events, err := s.Watch(ctx, prefix)
		if err != nil {
			return fmt.Errorf("follow %s: %w", prefix, err)
		}
		watchers.Go(func() {
			for range events { // the first batch is the present state
				changed.Send()
			}
		})
	}

	var due <-chan time.Time
	for {
		select {
		case <-changed:
		case <-due:
		case <-ctx.Done():
		}
		if !Confirm(ctx) {
			return nil
		}
		due = nil
		if pause := work(); pause > 0 {
			due = time.After(pause)
		}
	}
}
