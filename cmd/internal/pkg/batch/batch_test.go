package batch

import (
	"runtime"
	"sync"
	"testing"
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
