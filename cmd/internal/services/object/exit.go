package object

import (
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// ExitsKept bounds Status.Exits.
const ExitsKept = 5

// Exit is an end of a Lasting task's container that nobody has asked for, or a start that has failed.
type Exit struct {
	Run  int       `json:"run,omitempty"` // the Status.Run that has ended
	Time time.Time `json:"time"`          // by the host's clock
	// Ready is when that run became ready. It is zero if it never did.
	Ready time.Time `json:"ready,omitzero"`
	Code  int       `json:"code,omitempty"`
	// Err is what Status.Err would be if the task had ended with the run. It is empty if the program has completed.
	Err string `json:"err,omitempty"`
	// Delay is how long the host waits before it restarts the container.
	Delay time.Duration `json:"delay,omitempty"`
}

// WasShort reports whether the run has ended within StableRun of being ready, or before.
func (e Exit) WasShort() bool { return e.Ready.IsZero() || e.Time.Sub(e.Ready).Abs() < StableRun }

// LastExit returns the latest of Exits, if there is one.
func (s Status) LastExit() (last Exit, exists bool) {
	if len(s.Exits) == 0 {
		return Exit{}, false
	}
	return s.Exits[len(s.Exits)-1], true
}

// ExitsForAPI returns the task's exits as clients see them.
func (s Status) ExitsForAPI() api.TaskExits {
	last, _ := s.LastExit()
	return api.TaskExits{Count: s.ExitCount, Time: last.Time, Code: last.Code, Err: last.Err}
}

// ExitBeforeRun returns the exit that has ended the previous run, unless that was stopped on purpose.
func (s Status) ExitBeforeRun() (exit Exit, exists bool) {
	last, exists := s.LastExit()
	return last, exists && last.Run == s.Run-1
}

// ExitsInARow returns the exits, newest first, that have ended each of the latest runs.
func (s Status) ExitsInARow() (exits []Exit) {
	nextRun := s.Run
	for _, exit := range slices.Backward(s.Exits) {
		if exit.Run < nextRun-1 {
			break
		}
		exits = append(exits, exit)
		nextRun = exit.Run
	}
	return exits
}

// ShortRunsInARow counts the latest runs that have ended soon, as far as Exits goes back.
func (s Status) ShortRunsInARow() int {
	exits := s.ExitsInARow()
	if i := slices.IndexFunc(exits, func(e Exit) bool { return !e.WasShort() }); i >= 0 {
		return i
	}
	return len(exits)
}

// FirstExit returns the earliest of the kept exits that the task has had with its present Version.
func (t *Task) FirstExit() (first Exit, exists bool) {
	for _, exit := range t.Status.Exits {
		if exit.Run >= t.FirstRun {
			return exit, true
		}
	}
	return Exit{}, false
}

// ExitsSinceRevival counts the kept exits since the task was made, or last revived.
func (t *Task) ExitsSinceRevival() (count int) {
	for _, exit := range t.Status.Exits {
		if exit.Run >= t.Run {
			count++
		}
	}
	return count
}

// HasCrashed reports whether the task has failed since it was made or last revived, even if its host has restarted it.
func (t *Task) HasCrashed() bool {
	last, _ := t.Status.LastExit()
	return t.State() == swarm.TaskStateFailed || (t.ExitsSinceRevival() > 0 && last.Err != "")
}
