package background

import (
	"context"
	"sync"
)

// Rounds lets callers share the runs of a function that applies the current state of something. However many arrive during one
// run, the next serves them all. The zero value is ready for use.
type Rounds struct {
	mu   sync.Mutex
	last map[string]*round // by key
}

type round struct {
	begun bool
	ok    bool // set before done is closed
	done  chan struct{}
}

// Do returns after a run for key that began after the call. That is a run of apply, unless another caller's has succeeded.
func (rs *Rounds) Do(ctx context.Context, key string, apply func(context.Context) error) error {
	for {
		r, previous, mine := rs.enter(key)
		if mine {
			return rs.run(key, r, previous, func() error { return apply(ctx) })
		}

		select {
		case <-r.done:
			if r.ok {
				return nil
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// enter returns the round that has not begun yet. If there was none, the caller has to run it after previous, which may be nil.
func (rs *Rounds) enter(key string) (r, previous *round, mine bool) {
	rs.mu.Lock()
	defer rs.mu.Unlock()

	if previous = rs.last[key]; previous != nil && !previous.begun {
		return previous, nil, false
	}

	if rs.last == nil {
		rs.last = map[string]*round{}
	}
	rs.last[key] = &round{done: make(chan struct{})}
	return rs.last[key], previous, true
}

func (rs *Rounds) run(key string, r, previous *round, apply func() error) error {
	defer close(r.done)

	if previous != nil {
		<-previous.done
	}

	rs.mu.Lock()
	r.begun = true
	rs.mu.Unlock()

	err := apply()

	rs.mu.Lock()
	defer rs.mu.Unlock()

	r.ok = err == nil
	if rs.last[key] == r {
		delete(rs.last, key)
	}
	return err
}
