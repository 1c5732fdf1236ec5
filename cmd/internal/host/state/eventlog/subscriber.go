package eventlog

import (
	"context"
	"sync"
	"time"

	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/runtime/wait"
)

// subscriber holds the events that one reader has yet to take.
type subscriber struct {
	limit   int                       // of the backlog
	keeps   func(events.Message) bool // runs in the publisher, so it must take no lock
	changed wait.Wakeup

	mu       sync.Mutex
	backlog  []events.Message
	isCutOff bool // an event did not fit, so no later one is kept either
}

func newSubscriber(limit int, keeps func(events.Message) bool) *subscriber {
	return &subscriber{limit: limit, keeps: keeps, changed: wait.NewWakeup()}
}

// subscribe adds all future events to s, and returns the past ones between since and until. A zero time is unbounded,
// but if both are zero no past events are returned.
func (f *Feed) subscribe(s *subscriber, since, until time.Time) []events.Message {
	f.mu.Lock()
	defer f.mu.Unlock()

	var past []events.Message
	for _, m := range f.past {
		at := time.Unix(0, m.TimeNano)
		if (!since.IsZero() || !until.IsZero()) && !at.Before(since) && (until.IsZero() || !at.After(until)) {
			past = append(past, m)
		}
	}

	f.subscribers[s] = struct{}{}
	return past
}

func (f *Feed) unsubscribe(s *subscriber) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.subscribers, s)
}

// add never waits for the reader.
func (s *subscriber) add(m events.Message) {
	if !s.keeps(m) {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	s.isCutOff = s.isCutOff || len(s.backlog) == s.limit
	if !s.isCutOff {
		s.backlog = append(s.backlog, m)
	}
	s.changed.Send()
}

// forward hands the events to deliver, until that returns false, the subscriber is cut off, end has come or ctx has ended.
func (s *subscriber) forward(ctx context.Context, end <-chan time.Time, deliver func([]events.Message) bool) (isCutOff bool) {
	for hasEnded := false; !hasEnded; {
		select {
		case <-s.changed:
		case <-end:
			hasEnded = true // after the events that came in time
		case <-ctx.Done():
			return false
		}

		batch, isCutOff := s.take()
		if !deliver(batch) || isCutOff {
			return isCutOff
		}
	}
	return false
}

// take empties the backlog.
func (s *subscriber) take() (backlog []events.Message, isCutOff bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	backlog, s.backlog = s.backlog, nil
	return backlog, s.isCutOff
}
