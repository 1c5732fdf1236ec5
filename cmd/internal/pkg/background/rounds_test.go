package background

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

func TestRoundsAreShared(t *testing.T) {
	for name, c := range map[string]struct {
		failing      int32 // the run
		runs, errors int32
	}{
		"all succeed":               {0, 2, 0},
		"the shared run has failed": {2, 3, 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var (
					rounds                 Rounds
					callers                sync.WaitGroup
					runs, failed, returned atomic.Int32
				)
				finish := make(chan struct{})
				apply := func(context.Context) error {
					n := runs.Add(1)
					if <-finish; n == c.failing {
						return errors.New("no")
					}
					return nil
				}

				for range 10 {
					callers.Go(func() {
						if rounds.Do(t.Context(), "a", apply) != nil {
							failed.Add(1)
						}
						returned.Add(1)
					})
					synctest.Wait()
				}

				if err := rounds.Do(t.Context(), "b", func(context.Context) error { return nil }); err != nil {
					t.Errorf("another key: %v", err)
				}

				finish <- struct{}{}
				if synctest.Wait(); returned.Load() != 1 {
					t.Errorf("%d callers were served by the run that the first had begun", returned.Load())
				}

				for range c.runs - 1 {
					finish <- struct{}{}
					synctest.Wait()
				}
				close(finish)
				callers.Wait()

				if runs.Load() > c.runs+c.errors || failed.Load() != c.errors || len(rounds.last) != 0 {
					t.Errorf("%d runs, %d errors, left: %v", runs.Load(), failed.Load(), rounds.last)
				}
			})
		})
	}
}
