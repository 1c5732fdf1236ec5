package replica

import (
	"slices"
	"time"
)

// ExitsKept is how many exits a task remembers.
const ExitsKept = 5

// Life is what is known of one task's runs, by its host's last report. The host may have died since.
type Life struct {
	Rules Rules
	// Latest is the run that goes on or is about to, or else the one with which the task has ended.
	Latest Run
	// Exits has the last ExitsKept runs that were exits, oldest first. Latest may be among them. ExitCount counts all.
	Exits     []Run
	ExitCount int

	IsWanted bool // the leader has not told it to stop
	IsReady  bool // for connections
	// UnhealthySince is set while the container fails its health check and runs on. It stays set if the leader stops the task then.
	UnhealthySince time.Time
}

// Serves reports whether the task is ready for connections, and meant to go on.
func (l Life) Serves() bool { return l.IsReady && l.IsWanted }

// ExitsSince returns the kept exits from the run with that number on, oldest first.
func (l Life) ExitsSince(number int) []Run {
	first := slices.IndexFunc(l.Exits, func(exit Run) bool { return exit.Number >= number })
	if first < 0 {
		return nil
	}
	return l.Exits[first:]
}

// FailuresSince returns those of ExitsSince that are failures, even if the task has been restarted after them.
func (l Life) FailuresSince(number int) []Run {
	return slices.DeleteFunc(slices.Clone(l.ExitsSince(number)), func(exit Run) bool { return !l.Rules.IsFailure(exit) })
}

// FailedEarly reports whether the first of ExitsSince was a failure, before the run was ready or within the monitor period after
// that. A task that has gone on to do its work has made up for it, and one that a user has stopped is not judged.
func (l Life) FailedEarly(number int, monitor time.Duration) bool {
	exits := l.ExitsSince(number)
	if len(exits) == 0 || l.Rules.hasDoneItsWork(l.Latest) || l.Latest.Cause == StoppedByUser {
		return false
	}
	return l.Rules.IsFailure(exits[0]) && exits[0].EndedWithin(monitor)
}

// LastExit returns the latest of Exits, if there is one.
func (l Life) LastExit() (last Run, exists bool) {
	if len(l.Exits) == 0 {
		return Run{}, false
	}
	return l.Exits[len(l.Exits)-1], true
}

// ExitBeforeRun returns the run before Latest, if that was an exit.
func (l Life) ExitBeforeRun() (exit Run, exists bool) {
	last, exists := l.LastExit()
	return last, exists && last.Number == l.Latest.Number-1
}

// ExitsInARow returns the exits, newest first, that have ended each of the latest runs.
func (l Life) ExitsInARow() (exits []Run) {
	next := l.Latest.Number
	for _, exit := range slices.Backward(l.Exits) {
		if exit.Number < next-1 {
			break
		}
		exits = append(exits, exit)
		next = exit.Number
	}
	return exits
}

// ShortRunsInARow counts the latest runs that have ended soon, as far as Exits goes back.
func (l Life) ShortRunsInARow() int {
	exits := l.ExitsInARow()
	if i := slices.IndexFunc(exits, func(exit Run) bool { return !exit.WasShort() }); i >= 0 {
		return i
	}
	return len(exits)
}

// ErrorsInARow counts the latest runs that have ended in an error before they were proven. If that goes for all the kept exits, it
// is taken to go for the earlier ones too.
func (l Life) ErrorsInARow() int {
	exits := l.ExitsInARow()
	if i := slices.IndexFunc(exits, func(exit Run) bool { return !exit.IsError() || !exit.EndedWithin(ProvenRun) }); i >= 0 {
		return i
	}
	if len(exits) == ExitsKept {
		return l.ExitCount
	}
	return len(exits)
}

// AppendExit returns a copy of a task's exits with one more, and without those that are no longer kept.
func AppendExit(exits []Run, exit Run) []Run {
	kept := exits[max(0, len(exits)+1-ExitsKept):]
	return append(slices.Clone(kept), exit)
}
