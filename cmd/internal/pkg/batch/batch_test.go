package batch

import (
	"reflect"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestCallersDuringARunShareTheNext(t *testing.T) {
	const later = 5
	var q Queue[int, int]
	var callers sync.WaitGroup
	runs := 0

	var sum func([]int) int
	sum = func(items []int) (total int) {
		if runs++; runs == 1 {
			for range later {
				callers.Go(func() {
					if got := q.Do(10, sum); got != 10*later {
						t.Errorf("a later caller got %d", got)
					}
				})
			}
			for q.Waiting() < later {
				runtime.Gosched()
			}
		}
		for _, item := range items {
			total += item
		}
		return total
	}

	if got := q.Do(1, sum); got != 1 {
		t.Errorf("the first caller got %d", got)
	}
	if callers.Wait(); runs != 2 {
		t.Errorf("%d runs, want 2", runs)
	}
}

func TestOnlyABatchThatHasWaitedPauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := Queue[int, int]{MaxPause: time.Minute}
		var callers sync.WaitGroup
		var batches [][]int
		record := func(items []int) int {
			batches = append(batches, items)
			return 0
		}

		// The first run takes a second. A caller arrives at its end, and another in the pause.
		q.Do(1, func(items []int) int {
			<-time.After(time.Second)
			q.add(2)
			return record(items)
		})
		callers.Go(func() { q.Do(3, record) })
		synctest.Wait()
		q.add(4)
		callers.Wait()

		callers.Go(func() { q.Do(5, record) })
		synctest.Wait()
		if want := [][]int{{1}, {2, 3, 4}, {5}}; !reflect.DeepEqual(batches, want) {
			t.Errorf("batches %v, want %v", batches, want)
		}
	})
}
