package replica

import (
	"testing"
	"time"
)

func TestServes(t *testing.T) {
	for name, c := range map[string]struct {
		life Life
		want bool
	}{
		"not ready":             {Life{IsWanted: true}, false},
		"ready":                 {Life{IsWanted: true, IsReady: true}, true},
		"ready, but told to go": {Life{IsReady: true}, false},
	} {
		if got := c.life.Serves(); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestIsFailure(t *testing.T) {
	for name, c := range map[string]struct {
		rules Rules
		cause Cause
		want  bool
	}{
		"it runs":               {Rules{}, "", false},
		"crashed":               {Rules{IsJob: true}, Crashed, true},
		"rebooted":              {Rules{}, HostDown, false},
		"a server exits with 0": {Rules{}, Completed, true},
		"a job exits with 0":    {Rules{IsJob: true}, Completed, false},
	} {
		if got := c.rules.IsFailure(Run{Cause: c.cause}); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestFailuresSince(t *testing.T) {
	ready := time.Unix(1000, 0)
	life := Life{
		Rules:  Rules{Periodic: true},
		Latest: Run{Number: 4},
		Exits: []Run{
			{Number: 0, Cause: Crashed, Ready: ready, End: ready.Add(time.Hour)},
			{Number: 1, Cause: OutOfMemory, Ready: ready, End: ready.Add(time.Second)},
			{Number: 3, Cause: Completed},
		},
	}
	for since, want := range []struct {
		failures int
		isEarly  bool
	}{{2, false}, {1, true}, {0, false}, {0, false}, {0, false}} {
		if failures := life.FailuresSince(since); len(failures) != want.failures {
			t.Errorf("since run %d: got %+v, want %d failures", since, failures, want.failures)
		}
		if isEarly := life.FailedEarly(since, time.Minute); isEarly != want.isEarly {
			t.Errorf("since run %d: FailedEarly is %v", since, isEarly)
		}
	}
}
