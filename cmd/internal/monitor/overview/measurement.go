package overview

import (
	"context"
	"time"
)

const (
	// measureWait is how long a report waits for a measurement that it has started.
	measureWait = askTimeout / 2
	// measureTimeout bounds a measurement.
	measureTimeout = 10 * time.Minute
	// Measurements may take a 10th of the time while their result is known to be outdated, and otherwise a 100th.
	changingShare = 10
	steadyShare   = 100
)

// measurement is one walk through files, which runs in the background. The fields below done are set once that is closed.
type measurement[T any] struct {
	previous T // counts until it is done
	done     chan struct{}

	result T
	ended  time.Time
	took   time.Duration
}

// startMeasurement starts the successor of last, which is nil or done, and waits for it briefly.
func startMeasurement[T any](ctx context.Context, last *measurement[T], measure func(context.Context) T) *measurement[T] {
	m := &measurement[T]{done: make(chan struct{})}
	if last != nil {
		m.previous = last.result
	}
	go m.run(context.WithoutCancel(ctx), measure)

	select {
	case <-m.done:
	case <-time.After(measureWait):
	}
	return m
}

func (m *measurement[T]) run(ctx context.Context, measure func(context.Context) T) {
	defer close(m.done)
	ctx, cancel := context.WithTimeout(ctx, measureTimeout)
	defer cancel()

	start := time.Now()
	m.result = measure(ctx)
	m.ended = time.Now()
	m.took = m.ended.Sub(start)
}

func (m *measurement[T]) isDone() bool {
	select {
	case <-m.done:
		return true
	default:
		return false
	}
}

// latest returns the newest result that exists.
func (m *measurement[T]) latest() T {
	if m.isDone() {
		return m.result
	}
	return m.previous
}
