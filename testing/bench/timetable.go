package main

import (
	"context"
	"time"
)

// timetable fits a part into the time that -limit gives it. The zero value has no limit.
type timetable struct {
	began time.Time
	limit time.Duration
}

// The shares of the limit after which no more hosts join, and no more rounds begin.
const (
	growthShare = 0.65
	racesShare  = 0.85
)

const (
	// portLimit is generous: for a cluster's first port, all hosts join the ingress network and write to each other at once.
	portLimit = 10 * time.Minute
	// hurriedWait replaces waitLimit under a limit.
	hurriedWait = 5 * time.Second
)

func (t timetable) past(share float64) bool {
	return t.limit > 0 && time.Since(t.began).Seconds() > share*t.limit.Seconds()
}

// forPort returns how long a first port may take. That is always enough to judge it.
func (t timetable) forPort() time.Duration {
	if t.limit == 0 {
		return portLimit
	}
	return max(t.limit-time.Since(t.began), 4*targetPortMs*time.Millisecond/3)
}

// settle is until. Under a limit it soon says what it misses and goes on, so that the next figure includes that work.
func (s *site) settle(ask func() error) error {
	if s.clock.limit == 0 {
		return until(ask)
	}

	ctx, cancel := context.WithTimeout(context.Background(), hurriedWait)
	defer cancel()

	if err := await(ctx, ask); err != nil {
		s.logf("%s going on although %v", time.Now().Format(time.TimeOnly), err)
	}
	return nil
}
