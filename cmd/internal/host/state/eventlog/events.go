package eventlog

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/filters"
)

// maxBacklog is how many events a client may leave unread.
const maxBacklog = 1024

// Events subscribes a client of the API to the events that match want: past ones from since, and then live ones.
// The stream ends when ctx does or until has come. It fails if the client falls too far behind.
func (f *Feed) Events(ctx context.Context, since, until string, want filters.Set) (api.EventStream, error) {
	from, to, err := parseRange(since, until)
	if err != nil {
		return api.EventStream{}, err
	}

	if err := checkFilters(want); err != nil {
		return api.EventStream{}, err
	}

	// want is applied on delivery, since looking up a container's names takes locks that a publisher may hold.
	last := wholeSecond(to)
	s := newSubscriber(maxBacklog, func(m events.Message) bool { return last.IsZero() || !time.Unix(0, m.TimeNano).After(last) })
	past := f.subscribe(s, from, last)

	var end <-chan time.Time
	if !to.IsZero() {
		end = time.After(time.Until(to))
	}

	out, failed := make(chan events.Message), make(chan error)
	go func() {
		defer close(out)
		defer f.unsubscribe(s)

		deliver := func(batch []events.Message) bool {
			return send(ctx, out, slices.DeleteFunc(batch, func(m events.Message) bool { return !match(want, m, f.composeNames) }))
		}
		if !deliver(past) {
			return
		}
		if isCutOff := s.forward(ctx, end, deliver); isCutOff {
			select {
			case failed <- fmt.Errorf("the client has left more than %d events unread", maxBacklog):
			case <-ctx.Done():
			}
		}
	}()
	return api.EventStream{Messages: out, Err: failed}, nil
}

// FollowEvents subscribes a part of the daemon to the live events that match want. It gets every one, however slowly it reads,
// since it may wait for the cluster's store meanwhile. The channel is closed only when ctx ends.
func (f *Feed) FollowEvents(ctx context.Context, want filters.Set) <-chan events.Message {
	s := newSubscriber(math.MaxInt, func(m events.Message) bool { return match(want, m, nil) })
	f.subscribe(s, time.Time{}, time.Time{})

	out := make(chan events.Message)
	go func() {
		defer close(out)
		defer f.unsubscribe(s)
		s.forward(ctx, nil, func(batch []events.Message) bool { return send(ctx, out, batch) })
	}()
	return out
}

// send returns false if ctx ends before out has taken the whole batch.
func send(ctx context.Context, out chan<- events.Message, batch []events.Message) bool {
	for _, m := range batch {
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
