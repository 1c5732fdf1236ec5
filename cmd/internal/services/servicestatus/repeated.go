package servicestatus

import (
	"cmp"
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/orchestrate"
	"github.com/minictl/minictl/cmd/internal/services/replica"
)

// series is the rule by which failures count as repeated: count of them within window. The series is over after twice its
// longest pause, but no sooner than minQuiet, so that it does not end and begin again between two failures.
type series struct {
	count            int
	window, minQuiet time.Duration
}

var (
	crashLoop       = series{count: 3, window: 15 * time.Minute, minQuiet: 2 * time.Minute}
	repeatedOOMKill = series{count: 3, window: time.Hour, minQuiet: 10 * time.Minute}
)

// isOngoing reports whether failures at the given times, newest first, are a series that is not over.
func (s series) isOngoing(times []time.Time, now time.Time) bool {
	if len(times) < s.count || times[0].Sub(times[s.count-1]).Abs() > s.window {
		return false
	}

	quiet := s.minQuiet
	for i := range s.count - 1 {
		quiet = max(quiet, 2*times[i].Sub(times[i+1]))
	}
	return now.Sub(times[0]).Abs() <= quiet
}

// addRepeatedFailures marks a replica that keeps crashing or running out of memory. tasks are ordered newest first.
func (f Facts) addRepeatedFailures(r *Replica, tasks []*object.Task) {
	if len(tasks) == 0 {
		return
	}
	if serving := slices.IndexFunc(tasks, f.Serves); serving >= 0 {
		tasks = tasks[serving:] // the failures of its successors are those of an update
	}
	// An update may have cured the failures of an earlier spec.
	current := tasks[0]
	tasks = slices.DeleteFunc(slices.Clone(tasks), func(t *object.Task) bool { return t.Version != current.Version })

	var kills []time.Time
	for _, task := range tasks {
		kills = append(kills, task.Status.OOM.Times...)
	}
	slices.SortFunc(kills, func(a, b time.Time) int { return b.Compare(a) })
	if len(kills) > 0 {
		r.LastOOMKill = kills[0]
		f.explainKill(r, tasks)
	}

	awaitsSuccessor := r.State == Stopped && current.Exited() && !orchestrate.Finished(slices.SortedFunc(slices.Values(tasks), object.Older))
	isStartingAgain := r.State == Waiting && current.State() == swarm.TaskStateStarting
	isBetweenRuns := r.State == Failing || awaitsSuccessor || isStartingAgain || r.State == Down && !f.isHostDown(current)
	if r.State != Serving && !isBetweenRuns {
		return // the replica is missing for another reason
	}
	r.OutOfMemory = repeatedOOMKill.isOngoing(kills, f.Now)
	if r.OutOfMemory {
		r.Reason = cmp.Or(r.Reason, "the kernel has killed some of its processes")
	}

	if r.State == Serving && current.StartedDuringDeploy() {
		return // many programs exit until their database is up, and the deploy has judged those failures
	}
	if times, lastCrashed := crashes(tasks); crashLoop.isOngoing(times, f.Now) {
		last := f.describeExit(lastCrashed, r.State)
		r.CrashLooping = true
		r.Reason = last.Reason
		r.Task = last.Task
	}
}

// crashes returns when a replica's latest runs have ended, up to the first that has not crashed, and the task of the latest crash.
// A program that exits with 0 right after its start has crashed too, unless it is meant to run periodically.
func crashes(tasks []*object.Task) (times []time.Time, latest *object.Task) {
	for i, task := range tasks {
		life := task.Life()
		exits := life.ExitsInARow()
		for _, exit := range exits {
			if exit.Cause == replica.Rejected || exit.Cause == replica.Completed && (!exit.WasShort() || life.Rules.Periodic) {
				return times, latest
			}
			times = append(times, exit.End)
			latest = cmp.Or(latest, task)
		}

		isAboutToRun := i == 0 && !task.Ended()
		isWholeHistory := task.Status.Run > 0 && (life.Rules.KeepsContainer || len(exits) < life.ExitCount)
		if isWholeHistory || (len(exits) == 0 && !isAboutToRun) {
			break
		}
	}
	return times, latest
}

// explainKill notes whether a replica's last kill, if that is recent, was for its stack's limit or for its host's own lack of memory.
func (f Facts) explainKill(r *Replica, tasks []*object.Task) {
	if f.Now.Sub(r.LastOOMKill).Abs() > repeatedOOMKill.window {
		return
	}
	task := tasks[slices.IndexFunc(tasks, func(t *object.Task) bool { return slices.ContainsFunc(t.Status.OOM.Times, r.LastOOMKill.Equal) })]
	resources := task.Spec.Resources
	hasOwnLimit := resources != nil && resources.Limits != nil && resources.Limits.MemoryBytes > 0

	r.StackLimit = max(task.Status.OOM.StackLimit, 0)
	if r.StackLimit == 0 && !hasOwnLimit {
		r.HostOutOfMemory = f.hostName(task.Node)
	}
}
