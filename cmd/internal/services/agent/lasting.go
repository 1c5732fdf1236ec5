package agent

import (
	"context"
	"slices"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// A Lasting task does not end when its container crashes. The runner records the exit, takes the task back to the state starting,
// and starts the same container again. The leader goes on believing that the task may run, so no successor can write to its data.
//
// Every other end is reported as one, also that by a reboot. The task then starts again only if the leader revives it.

const (
	// commandPause is the interval at which a runner looks whether a user's restart or removal is over.
	commandPause = 20 * time.Millisecond
	// backoffPause is the interval at which a runner that backs off looks whether its service has been updated.
	backoffPause = 2 * time.Second
)

// pendingRestart is a runner's state while its container awaits a restart.
type pendingRestart struct {
	// due is when the back-off ends, and earliest when the restart policy's own delay does. Both are zero if this runner has not
	// announced the restart.
	due, earliest  time.Time
	serviceVersion uint64 // at the exit
}

// adoptLaterRun takes over the stored status if that is about a later run than the runner knows: the leader has revived the task,
// or an earlier daemon's last report has only now reached this host's copy of the store.
func (r *runner) adoptLaterRun(t *object.Task) {
	if t.Status.Run > r.reported.Run {
		r.reported = t.Status
		r.why = ""
		r.pending = pendingRestart{}
	}
}

// keepContainer handles the exit of a Lasting task's container, and a user's start. end is the status that the runner is about to
// report, which it completes. It returns true if the runner must look again instead.
func (r *runner) keepContainer(ctx context.Context, t *object.Task, o observed, end *object.Status) (again bool) {
	hasExited := o.state == container.StateExited && t.Wanted() && api.IsFinalState(end.State)
	hasLostReport := o.state == container.StateRestarting && t.Wanted() && !t.Ended() && t.Status.PID != 0

	switch {
	case o.startRequested && t.Ended():
		r.requestRevival(ctx, t)
		return false
	case hasLostReport: // an earlier daemon has ended between the exit and its report
		r.beginNextRun(o)
		return true
	case !hasExited:
		return false
	case o.startRequested:
		r.restartInPlace(t, o, nil)
		return true
	case o.inCommand:
		r.rest(ctx, commandPause)
		return true
	case o.stoppedByUser:
		return r.endStopped(ctx, t, o, end)
	case o.interrupted || o.hostLeaves || r.a.isBarredByRemoval(t):
		return false
	}

	policy := t.Spec.RestartPolicy
	end.Exhausted = isExhausted(policy, o.restartCount, r.reported.Exits, end.Time)
	if !restarts(policy, end.State) || end.Exhausted {
		r.recordExit(*end, o.exit, 0)
		return false
	}
	r.restartInPlace(t, o, end)
	return true
}

// endStopped makes end the status of a task whose container a user has stopped. Without a leader it holds that status back, and
// returns true: only a task that has not been reported as ended can start again without one.
func (r *runner) endStopped(ctx context.Context, t *object.Task, o observed, end *object.Status) (again bool) {
	const why = "its container was stopped by a command"
	if !r.leaderResponds(ctx) {
		r.reportDown(t, o, why)
		r.rest(ctx, leaderPause)
		return true
	}
	*end = object.Status{State: swarm.TaskStateShutdown, Message: "shutdown", Err: why, Time: end.Time, StoppedByUser: true}
	return false
}

// isExhausted reports whether a restart policy's attempts are used up, after a number of restarts and their exits.
func isExhausted(policy *swarm.RestartPolicy, restarts int, exits []object.Exit, now time.Time) bool {
	if policy == nil || policy.MaxAttempts == nil || *policy.MaxAttempts == 0 || uint64(restarts) < *policy.MaxAttempts {
		return false
	}
	if policy.Window == nil || *policy.Window == 0 {
		return true
	}

	counted := exits[len(exits)-int(min(*policy.MaxAttempts, uint64(len(exits)))):]
	return !slices.ContainsFunc(counted, func(e object.Exit) bool { return now.Sub(e.Time).Abs() >= *policy.Window })
}

// recordExit adds the end of the present run to the status that the runner reports next.
func (r *runner) recordExit(end object.Status, code int, delay time.Duration) {
	exit := object.Exit{Run: r.reported.Run, Time: end.Time, Code: code, Err: end.Err, Delay: delay}
	if r.reported.State == swarm.TaskStateRunning {
		exit.Ready = r.reported.Time
	}

	exits := append(slices.Clone(r.reported.Exits), exit)
	r.reported.Exits = exits[max(0, len(exits)-object.ExitsKept):]
	r.reported.ExitCount++
}

// restartInPlace begins the task's next run, whose start is a later step. crash is the end of a run that nobody has stopped, or nil.
func (r *runner) restartInPlace(t *object.Task, o observed, crash *object.Status) {
	if !r.announceRestart(crash != nil) {
		return
	}

	if crash != nil {
		policyDelay := delay(t.Spec.RestartPolicy)
		pause := max(policyDelay, r.nextBackoff(o))
		r.pending = pendingRestart{due: time.Now().Add(pause), earliest: time.Now().Add(policyDelay)}
		r.reported.OOM = withFinalKill(r.reported.OOM, o)
		r.recordExit(*crash, o.exit, pause)
	}
	r.beginNextRun(o)
}

// beginNextRun takes the task back to the state starting.
func (r *runner) beginNextRun(o observed) {
	next := r.reported.NextRun()
	next.State, next.Message, next.Time = swarm.TaskStateStarting, "restarting", time.Now().UTC()
	next.Started, next.StopsFirst, next.ExitCode = r.reported.Started, r.reported.StopsFirst, o.exit
	r.reported = next
	r.a.reporter.put(r.id, next)
}

// announceRestart shows the exited container as restarting. It returns false if a user's command has come first.
func (r *runner) announceRestart(isAutomatic bool) bool {
	err := r.a.cfg.Crashes.ContainerAwaitRestart(r.container, isAutomatic)
	if err != nil {
		r.a.log.Debug("a container does not await its restart", "task", r.id, "container", r.container, "err", err)
		return false
	}

	r.served, r.why = false, ""
	r.pending = pendingRestart{due: time.Now(), earliest: time.Now()}
	if !isAutomatic {
		r.shortRuns = 0
	}
	return true
}

// awaitRestartTime reports whether a container may start now. If not, it has waited for a while, and the runner must look again.
func (r *runner) awaitRestartTime(ctx context.Context, t *object.Task, o observed) (mayStart bool) {
	isJustRevived := !t.AwaitsRestart() && !r.pending.due.IsZero()
	if o.state != container.StateRestarting || isJustRevived {
		return true
	}
	if r.pending.due.IsZero() {
		r.pending = r.resumedRestart(t, o)
	}

	if left := time.Until(r.restartTime(ctx, t)); left > 0 {
		r.rest(ctx, min(left, backoffPause))
		return false
	}
	if !r.isStillWanted(ctx, t) {
		r.rest(ctx, leaderPause)
		return false
	}
	return true
}

// resumedRestart returns the state for a restart that an earlier daemon has announced.
func (r *runner) resumedRestart(t *object.Task, o observed) pendingRestart {
	var left time.Duration
	if exit, hasExited := t.Status.ExitBeforeRun(); hasExited {
		left = min(exit.Delay, time.Until(o.finished.Add(exit.Delay)))
	}
	if !r.a.cfg.HasLeader() { // the host may have booted, and the leader that it has yet to find may have replaced the task
		left = max(left, object.DefaultDelay)
	}
	least := min(left, max(delay(t.Spec.RestartPolicy), object.DefaultDelay))
	return pendingRestart{due: time.Now().Add(left), earliest: time.Now().Add(least)}
}

// restartTime returns when the pending restart is due. A deploy, or any update of the service, ends the back-off: the user may have
// cured the cause, and waits for the outcome.
func (r *runner) restartTime(ctx context.Context, t *object.Task) time.Time {
	if !r.pending.due.After(r.pending.earliest) || t.DeployRun == t.Status.Run {
		return r.pending.earliest
	}

	if service, err := r.a.service(ctx, t.Service); err == nil && service != nil {
		if r.pending.serviceVersion != 0 && r.pending.serviceVersion != service.Version {
			r.pending.due = r.pending.earliest
			r.shortRuns = 0
		}
		r.pending.serviceVersion = service.Version
	}
	return r.pending.due
}

// isStillWanted asks the leader whether a task is to run, because this host's copy of the store may be old. Without an answer, the
// host decides by what it knows.
func (r *runner) isStillWanted(ctx context.Context, t *object.Task) bool {
	if r.a.cfg.HasLeader() {
		limited, cancel := context.WithTimeout(ctx, answerTimeout)
		defer cancel()

		var current object.Task
		stored, err := store.GetJSON(limited, r.a.cfg.Store, object.KeyTask+r.id, store.ReadFromLeader, &current)
		if err == nil {
			return stored.Rev != 0 && current.Wanted() && current.Node == t.Node
		}
	}
	return ctx.Err() == nil && r.a.mayStartWithoutLeader(t)
}
