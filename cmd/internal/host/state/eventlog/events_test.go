package eventlog

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/events"

	"github.com/minictl/minictl/runtime/wait"
)

func TestEventTimes(t *testing.T) {
	e := New()
	e.Publish(events.Message{Type: events.ImageEventType, Action: events.ActionPull})
	stream, err := e.Events(t.Context(), "0", "9999999999", nil)
	if err != nil {
		t.Fatal(err)
	}

	if m := <-stream.Messages; m.Action != events.ActionPull {
		t.Errorf("since 0: %+v", m)
	}

	now := fmt.Sprint(time.Now().Unix())
	if m, ok := <-must(e.Events(t.Context(), "", now, nil)).Messages; !ok || m.Action != events.ActionPull {
		t.Errorf("until this second: %+v", m)
	}

	for range must(e.Events(t.Context(), "", "1", nil)).Messages {
		t.Error("an event from before all of them")
	}

	if _, err := e.Events(t.Context(), "2", "1", nil); err == nil || err.Error() != "`since` time (2) cannot be after `until` time (1)" {
		t.Errorf("since after until: %v", err)
	}
}

func TestSlowClientGetsExactlyTheEventsBeforeUntil(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := New()
		ch := must(f.Events(t.Context(), "", fmt.Sprint(time.Now().Add(time.Minute).Unix()), nil)).Messages
		for _, action := range []events.Action{"first", "second", "late"} {
			f.Publish(events.Message{Action: action})
			wait.Sleep(t.Context(), 40*time.Second)
		}

		var got []events.Action
		for m := range ch {
			got = append(got, m.Action)
		}
		if want := []events.Action{"first", "second"}; !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
