package object

import (
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
)

// ExitsKept bounds Status.Exits.
const ExitsKept = 5

// Exit is an end of a Lasting task's container that nobody has asked for, or a start that has failed.
type Exit struct {
	Time time.Time `json:"time"` // by the host's clock
	// Ready is when that run became ready. It is zero if it never did.
	Ready time.Time `json:"ready,omitzero"`
	Code  int       `json:"code,omitempty"`
	// Err is what Status.Err would be if the task had ended with the run. It is empty if the program has completed.
	Err string `json:"err,omitempty"`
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
