package container

import (
	"time"

	"github.com/moby/moby/api/types/container"
)

// Docker's restart back-off doubles from minDelay to maxDelay, and resets once a container has run for resetAfter.
const (
	minDelay   = 100 * time.Millisecond
	maxDelay   = time.Minute
	resetAfter = 10 * time.Second
)

// NextDelay returns the next restart back-off, given the previous one (or 0) and how long the container ran.
func NextDelay(before, ran time.Duration) time.Duration {
	if before == 0 || ran >= resetAfter {
		return minDelay
	}
	return min(2*before, maxDelay)
}

// ShouldRestart reports whether the restart policy restarts a container that has just exited. It never overrides a user's
// stop.
func ShouldRestart(p container.RestartPolicy, s *Status) bool {
	return !s.ManuallyStopped && policyRestarts(p, s)
}

// StartsAtBoot reports whether a stopped container starts with the daemon. Unlike unless-stopped, always overrides an
// earlier manual stop. A container that never ran is not started.
func StartsAtBoot(p container.RestartPolicy, s *Status) bool {
	if s.StartedAt.IsZero() || s.ManuallyStopped && !p.IsAlways() {
		return false
	}
	return policyRestarts(p, s)
}

func policyRestarts(p container.RestartPolicy, s *Status) bool {
	switch {
	case p.IsAlways(), p.IsUnlessStopped():
		return true
	case p.IsOnFailure():
		return s.ExitCode != 0 && (p.MaximumRetryCount == 0 || s.RestartCount < p.MaximumRetryCount)
	}
	return false
}
