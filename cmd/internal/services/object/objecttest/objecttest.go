// Package objecttest builds the service objects that tests store in place of a host.
package objecttest

import (
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/replica"
)

// WithEnd adds the cause and the exit that a host reports with a final State. It leaves a status that has a cause as it is.
func WithEnd(st object.Status) object.Status {
	causes := map[swarm.TaskState]replica.Cause{
		swarm.TaskStateComplete: replica.Completed,
		swarm.TaskStateFailed:   replica.Aborted,
		swarm.TaskStateRejected: replica.Rejected,
		swarm.TaskStateShutdown: replica.Shutdown,
	}
	if st.Cause != "" {
		return st
	}

	st.Cause = causes[st.State]
	if run := (replica.Run{Number: st.Run, Ready: st.Started, End: st.Time, Cause: st.Cause, Detail: st.Err}); run.IsExit() {
		st.Exits = replica.AppendExit(st.Exits, run)
		st.ExitCount++
	}
	return st
}
