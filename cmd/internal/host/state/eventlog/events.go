package eventlog

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cmd/internal/api/filters"
)

// maxBacklog is how many events a client may leave unread.
const maxBacklog = 1024

// Events subscribes a client of the API to the events that match want: past ones from since, and then live ones.
// The channel is closed when ctx ends, when until has come, or when the client has fallen too far behind.
func (f *Feed) Events(ctx context.Context, since, until string, want filters.Set) (<-chan events.Message, error) {
	from, to, err := parseRange(since, until)
	if err != nil {
		return nil, err
	}

	if err := checkFilters(want); err != nil {
		return nil, err
	}
	return f.stream(ctx, from, to, want, maxBacklog), nil
}

// FollowEvents subscribes a part of the daemon to the live events that match want. It gets every one, however slowly it reads,
// since it may wait for the cluster's store meanwhile. The channel is closed only when ctx ends.
func (f *Feed) FollowEvents(ctx context.Context, want filters.Set) <-chan events.Message {
	return f.stream(ctx, time.Time{}, time.Time{}, want, math.MaxInt)
}

// stream subscribes before it returns, so that its caller misses no later event.
func (f *Feed) stream(ctx context.Context, since, until time.Time, want filters.Set, limit int) <-chan events.Message {
	past, s := f.subscribe(since, wholeSecond(until), limit)
	out := make(chan events.Message)

	go func() {
		defer close(out)
		defer f.unsubscribe(s)

		var end <-chan time.Time
		if !until.IsZero() {
			end = time.After(time.Until(until))
		}

		if !f.deliver(ctx, out, want, past) {
			return
		}
		for {
			select {
			case <-s.changed:
				batch, isCutOff := s.take()
				if !f.deliver(ctx, out, want, batch) || isCutOff {
					return
				}
			case <-end:
				return
			case <-ctx.Done():
				return
			}
		}
	}()
	return out
}

// deliver sends the events that match want to out. It returns false if ctx ends first.
func (f *Feed) deliver(ctx context.Context, out chan<- events.Message, want filters.Set, batch []events.Message) bool {
	for _, m := range batch {
		if !match(want, m, f.composeNames) {
			continue
		}
		select {
		case out <- m:
		case <-ctx.Done():
			return false
		}
	}
	return true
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
