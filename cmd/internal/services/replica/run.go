package replica

import (
	"cmp"
	"fmt"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// StableRun is how long a replica must be ready for its run to count as having worked.
const StableRun = 10 * time.Second

// ProvenRun is how long it must be ready for the failures before that run to be forgotten.
const ProvenRun = 5 * time.Minute

// Cause is the code of why a run has ended.
type Cause string

// The causes of exits: the ends that nobody has asked for.
const (
	Completed   Cause = "completed" // with the exit code 0
	Crashed     Cause = "crashed"
	OutOfMemory Cause = "out-of-memory"
	Unhealthy   Cause = "unhealthy" // its host has stopped it for that
	NoAnswer    Cause = "no-answer" // likewise, because a route does not reach it
	Aborted     Cause = "aborted"   // likewise, for another fault, such as a failed hook or a timeout
	Signalled   Cause = "signalled" // a command has stopped a container that the rules do not keep
	Removed     Cause = "removed"   // its container is gone
	StartFailed Cause = "start-failed"
	Rejected    Cause = "rejected" // its host could not prepare the container
)

// The causes of all other ends.
const (
	HostDown      Cause = "host-down"
	HostLeft      Cause = "host-left"
	StoppedByUser Cause = "stopped-by-user" // by its container, which then stays stopped
	Shutdown      Cause = "shutdown"        // by the leader
)

// Run is one start of a task's container, or one attempt at that. Its times are by the host's clock, and zero if it did not get there.
type Run struct {
	Number   int       `json:"run,omitempty"` // from 0
	Start    time.Time `json:"start,omitzero"`
	Ready    time.Time `json:"ready,omitzero"`
	End      time.Time `json:"time"`
	ExitCode int       `json:"code,omitempty"`
	// Cause is empty while the run goes on. Detail has the words that only its host knows, such as the error of a start.
	Cause  Cause  `json:"cause,omitempty"`
	Detail string `json:"err,omitempty"`
	// Delay is how long the host waits before the next run.
	Delay time.Duration `json:"delay,omitempty"`
}

// IsExit reports whether the run has ended although nobody has asked for that, even with the exit code 0.
func (r Run) IsExit() bool {
	switch r.Cause {
	case "", HostDown, HostLeft, StoppedByUser, Shutdown:
		return false
	}
	return true
}

// IsError reports whether the run is an exit, and its program has not completed.
func (r Run) IsError() bool { return r.IsExit() && r.Cause != Completed }

// EndedWithin reports whether the run has ended within some time of being ready, or before it was.
func (r Run) EndedWithin(period time.Duration) bool {
	return r.Ready.IsZero() || r.End.Sub(r.Ready).Abs() <= period
}

// WasShort reports whether the run has ended before it was stable.
func (r Run) WasShort() bool { return r.EndedWithin(StableRun - 1) }

// TaskState returns docker's state for a task that ends with the run.
func (r Run) TaskState() swarm.TaskState {
	switch {
	case r.Cause == Completed:
		return swarm.TaskStateComplete
	case r.Cause == Rejected:
		return swarm.TaskStateRejected
	case r.IsExit():
		return swarm.TaskStateFailed
	}
	return swarm.TaskStateShutdown
}

// Err returns docker's error text for a task that ends with the run. It is empty if there is nothing to explain.
func (r Run) Err() string {
	switch r.Cause {
	case Crashed:
		return fmt.Sprintf("task: non-zero exit (%d)", r.ExitCode)
	case OutOfMemory:
		return r.withExitCode(api.TaskOutOfMemory)
	case Unhealthy:
		return r.withExitCode(cmp.Or(r.Detail, api.TaskUnhealthy))
	case NoAnswer, Aborted:
		return r.withExitCode(r.Detail)
	case Signalled:
		return "the container was stopped"
	case Removed:
		return "the container was removed"
	case HostDown:
		return "its host went down"
	case HostLeft:
		return "its host is leaving the cluster"
	case StoppedByUser:
		return "its container was stopped by a command"
	}
	return r.Detail
}

func (r Run) withExitCode(why string) string {
	if r.ExitCode == 0 { // it has obeyed the stop signal
		return why
	}
	return fmt.Sprintf("task: non-zero exit (%d): %s", r.ExitCode, why)
}
