// Package eventlog distributes docker events to subscribers and keeps the most recent ones.
package eventlog

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cmd/internal/api/filters"
)

const (
	// historySize is how many past events `events --since` can show, as in docker.
	historySize = 256
	// maxBacklog is how many events a subscriber may leave unread.
	maxBacklog = 1024
)

// Feed delivers events in the order of publication.
type Feed struct {
	mu        sync.Mutex
	past      []events.Message
	listeners map[chan events.Message]struct{}

	composeNames ComposeNames // may be nil
}

// ComposeNames returns the names in compose of the container with that name and those labels.
type ComposeNames func(name string, labels map[string]string) []string

// SetComposeNames makes the filter "container" match those names too. It must be called before any client listens.
func (f *Feed) SetComposeNames(names ComposeNames) { f.composeNames = names }

// New returns an empty feed.
func New() *Feed { return &Feed{listeners: map[chan events.Message]struct{}{}} }

// Publish timestamps m and sends it to all subscribers. It never blocks.
func (f *Feed) Publish(m events.Message) {
	now := time.Now()
	m.Time, m.TimeNano = now.Unix(), now.UnixNano()
	if m.Scope == "" {
		m.Scope = "local"
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	if len(f.past) == historySize {
		f.past = f.past[1:]
	}

	f.past = append(f.past, m)
	for l := range f.listeners {
		select {
		case l <- m:
		default: // drop a subscriber whose backlog is full
			delete(f.listeners, l)
			close(l)
		}
	}
}

// subscribe returns the past events between since and until, and a channel of future events. A zero time is unbounded,
// but if both are zero no past events are returned.
func (f *Feed) subscribe(since, until time.Time) ([]events.Message, chan events.Message) {
	f.mu.Lock()
	defer f.mu.Unlock()
	var past []events.Message
	for _, m := range f.past {
		at := time.Unix(0, m.TimeNano)
		if (!since.IsZero() || !until.IsZero()) && !at.Before(since) && (until.IsZero() || !at.After(until)) {
			past = append(past, m)
		}
	}
	l := make(chan events.Message, maxBacklog)
	f.listeners[l] = struct{}{}
	return past, l
}

func (f *Feed) unsubscribe(l chan events.Message) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.listeners, l)
}

// Listen subscribes to the events that match want. The caller must call send exactly once. It delivers past events from
// since, then live events until ctx ends or until is reached. Events between Listen and send are not lost.
func (f *Feed) Listen(since, until string, want filters.Set) (send func(ctx context.Context, out chan<- events.Message), err error) {
	from, to, err := parseRange(since, until)
	if err != nil {
		return nil, err
	}

	if err := checkFilters(want); err != nil {
		return nil, err
	}

	past, live := f.subscribe(from, wholeSecond(to))
	return func(ctx context.Context, out chan<- events.Message) {
		defer f.unsubscribe(live)
		for _, m := range past {
			if !f.deliver(ctx, out, want, m) {
				return
			}
		}

		var end <-chan time.Time
		if !to.IsZero() {
			end = time.After(time.Until(to))
		}

		for {
			select {
			case m, ok := <-live:
				if !ok || !f.deliver(ctx, out, want, m) {
					return
				}
			case <-end:
				return
			case <-ctx.Done():
				return
			}
		}
	}, nil
}

// deliver sends m to out if it matches want. It returns false if ctx ends first.
func (f *Feed) deliver(ctx context.Context, out chan<- events.Message, want filters.Set, m events.Message) bool {
	if !match(want, m, f.composeNames) {
		return true
	}
	select {
	case out <- m:
		return true
	case <-ctx.Done():
		return false
	}
}

// parseRange parses since and until. A since of "0" selects the whole history.
func parseRange(since, until string) (from, to time.Time, err error) {
	if from, err = filters.Time(since); err != nil {
		return from, to, err
	}
	if since == "0" {
		from = time.Unix(0, 0)
	}
	if to, err = filters.Time(until); err != nil {
		return from, to, err
	}
	if !to.IsZero() && to.Before(from) {
		return from, to, errdefs.ErrInvalidArgument.WithMessage(fmt.Sprintf("`since` time (%s) cannot be after `until` time (%s)", since, until))
	}
	return from, to, nil
}

// wholeSecond extends a time without a fraction to the end of its second. A client that truncates "now" would otherwise
// miss the latest events.
func wholeSecond(t time.Time) time.Time {
	if t.IsZero() || t.Nanosecond() != 0 {
		return t
	}
	return t.Add(time.Second - 1)
}

// Pruned publishes how many bytes a prune has freed.
func (f *Feed) Pruned(kind events.Type, reclaimed uint64) {
	f.Publish(events.Message{Type: kind, Action: events.ActionPrune, Actor: events.Actor{Attributes: map[string]string{
		"reclaimed": strconv.FormatUint(reclaimed, 10),
	}}})
}
