// Package batch lets concurrent callers share one run of work that is done one at a time, such as a commit to the disk.
package batch

import (
	"context"
	"sync"
	"time"

	"github.com/minictl/minictl/runtime/wait"
)

// Queue collects items while a batch runs, and makes them the next batch. A single caller does not wait for others. The zero value
// is ready for use.
type Queue[Item, Result any] struct {
	// MaxPause is for work that costs as much processor time for one item as for many. Run back to back, such batches would starve the
	// callers that are about to join. So a batch that has had to wait for another first pauses for as long as that one has taken.
	MaxPause time.Duration

	running sync.Mutex
	pause   time.Duration // before the next batch; guarded by running

	mu   sync.Mutex
	next *batch[Item, Result] // nil if no caller waits
}

type batch[Item, Result any] struct {
	items  []Item
	once   sync.Once
	result Result
}

// Do adds an item to a batch that has not begun, and returns that batch's result. Only one caller's run is called for a batch, so
// all callers must pass the same function.
func (q *Queue[Item, Result]) Do(item Item, run func([]Item) Result) Result {
	b := q.add(item)
	b.once.Do(func() {
		q.running.Lock()
		defer q.running.Unlock()

		if q.pause > 0 {
			wait.Sleep(context.Background(), q.pause)
		}
		q.mu.Lock()
		q.next = nil
		q.mu.Unlock()

		began := time.Now()
		b.result = run(b.items)
		q.pause = 0
		if q.Waiting() > 0 {
			q.pause = min(time.Since(began), q.MaxPause)
		}
	})
	return b.result
}

// Waiting returns the number of items whose batch has not begun.
func (q *Queue[Item, Result]) Waiting() int {
	q.mu.Lock()
	defer q.mu.Unlock()

	if q.next == nil {
		return 0
	}
	return len(q.next.items)
}

func (q *Queue[Item, Result]) add(item Item) *batch[Item, Result] {
	q.mu.Lock()
	defer q.mu.Unlock()

	if q.next == nil {
		q.next = new(batch[Item, Result])
	}
	q.next.items = append(q.next.items, item)
	return q.next
}
