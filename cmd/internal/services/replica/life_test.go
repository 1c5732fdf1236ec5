package replica

import (
	"testing"
	"time"
)

func TestState(t *testing.T) {
	since := time.Unix(1, 0)
	for name, c := range map[string]struct {
		life Life
		want State
	}{
		"not ready":             {Life{IsWanted: true}, StateStarting},
		"ready":                 {Life{IsWanted: true, IsReady: true}, StateServing},
		"ready, but told to go": {Life{IsReady: true}, StateStopped},
		"paused":                {Life{IsWanted: true, IsPaused: true}, StateStopped},
		"unhealthy":             {Life{IsWanted: true, UnhealthySince: since}, StateUnhealthy},
		"between two runs":      {Life{IsWanted: true, AwaitsRestart: true}, StateBackingOff},
		"crashed":               {Life{IsWanted: true, Latest: Run{Cause: Crashed}}, StateFailed},
		"rebooted":              {Life{IsWanted: true, Latest: Run{Cause: HostDown}}, StateStopped},
		"a server exits with 0": {Life{Latest: Run{Cause: Completed}}, StateFailed},
		"a job exits with 0":    {Life{Rules: Rules{IsJob: true}, Latest: Run{Cause: Completed}}, StateCompleted},
	} {
		if got := c.life.State(); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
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
