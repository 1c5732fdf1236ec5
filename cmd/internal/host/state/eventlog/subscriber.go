package eventlog

import (
	"sync"
	"time"

	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/runtime/wait"
)

// subscriber holds the events that one reader has yet to take.
type subscriber struct {
	limit   int // of the backlog
	changed wait.Wakeup

	mu       sync.Mutex
	backlog  []events.Message
	isCutOff bool // an event did not fit, so no later one is kept either
}

// subscribe returns the past events between since and until, and a subscriber to future events. A zero time is unbounded,
// but if both are zero no past events are returned.
func (f *Feed) subscribe(since, until time.Time, limit int) ([]events.Message, *subscriber) {
	f.mu.Lock()
	defer f.mu.Unlock()

	var past []events.Message
	for _, m := range f.past {
		at := time.Unix(0, m.TimeNano)
		if (!since.IsZero() || !until.IsZero()) && !at.Before(since) && (until.IsZero() || !at.After(until)) {
			past = append(past, m)
		}
	}

	s := &subscriber{limit: limit, changed: wait.NewWakeup()}
	f.subscribers[s] = struct{}{}
	return past, s
}

func (f *Feed) unsubscribe(s *subscriber) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.subscribers, s)
}

// add never waits for the reader.
func (s *subscriber) add(m events.Message) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.isCutOff = s.isCutOff || len(s.backlog) == s.limit
	if !s.isCutOff {
		s.backlog = append(s.backlog, m)
	}
	s.changed.Send()
}

// take empties the backlog.
func (s *subscriber) take() (backlog []events.Message, isCutOff bool) {
	s.mu.Lock()
	defer s.mu.Unlock()

	backlog, s.backlog = s.backlog, nil
	return backlog, s.isCutOff
}
