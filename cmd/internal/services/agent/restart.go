package agent

import (
	"cmp"
	"context"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/replica"
	"github.com/minictl/minictl/runtime/wait"
)

// A task does not end when its host restarts it. The runner records the exit, takes the task back to the state starting, and starts
// the same container or a new one. The leader goes on believing that the task may run, so no successor can write to its data.

const (
	// answerTimeout is how long a leader may take to answer before it counts as lost.
	answerTimeout = 5 * time.Second
	// leaderPause is the interval at which a runner looks for a leader.
	leaderPause = 250 * time.Millisecond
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

// adoptLaterRun takes over the stored status if that is about a later run than the runner knows: the leader has permitted one, or
// this host's copy of the store was behind.
func (r *runner) adoptLaterRun(t *object.Task) {
	if t.Status.Run > r.reported.Run {
		if t.Status.Renewal.Run != r.reported.Renewal.Run {
			r.container, r.served, r.filled = t.Status.Container, false, false
		}
		r.reported = t.Status
		r.fault = fault{}
		r.pending = pendingRestart{}
	}
}

// adoptAnnouncedRun takes over the run that an earlier daemon has begun and could not report, as when there was no leader.
func (r *runner) adoptAnnouncedRun() {
	announced := r.a.cfg.Crashes.ContainerAnnouncedRun(r.container)
	if announced == nil || announced.Run <= r.reported.Run {
		return
	}
	r.reported = *announced
	r.a.reporter.put(r.id, r.reported)
}

// handleEnd handles the end of a task's run, and a user's start. end is the status that the runner is about to report, which
// it may change. It returns true if the runner must look again instead.
func (r *runner) handleEnd(ctx context.Context, t *object.Task, o observed, end *object.Status) (again bool) {
	if o.startRequested && t.Ended() {
		r.requestRun(ctx, t)
	}
	if o.startRequested && t.AwaitsRestart() {
		r.pending = pendingRestart{due: time.Now(), earliest: time.Now()}
	}
	if !t.Wanted() || !api.IsFinalState(end.State) {
		return false
	}

	run := r.endedRun(o, end.Time)
	switch {
	case run.Cause == replica.Removed: // there is no container to start again
	case o.startRequested:
		r.beginNextRun(t, o, replica.Run{Cause: replica.StoppedByUser}, replica.Attempts{})
		return true
	case o.inCommand:
		r.rest(ctx, commandPause)
		return true
	case o.stoppedByUser && t.Rules().KeepsContainer:
		return r.endStopped(ctx, t, o, end)
	case r.applyRestartPolicy(ctx, t, o, run):
		return true
	}
	r.reported = withExit(r.reported, o, run)
	return false
}

// applyRestartPolicy begins the run after one that has ended, if that is up to this host. It returns false if the task ends.
func (r *runner) applyRestartPolicy(ctx context.Context, t *object.Task, o observed, run replica.Run) (again bool) {
	restart := t.RestartAfter(run)
	isUpToHost := run.IsExit() && !r.a.isBarredByRemoval(t)

	switch {
	case !restart.IsAllowed || t.Rules().IsJob:
		return false
	case isUpToHost && t.Rules().KeepsContainer:
		run.Delay = restart.Delay
	case r.awaitLeader(ctx, t, o, run, restart.Delay):
		if !isUpToHost || !r.mayRenew(ctx, t, o, run) {
			return false
		}
		run.Delay = restart.Delay
		r.renew(t, o, run, restart.Attempts)
		return true
	case ctx.Err() != nil || !r.a.mayStartWithoutLeader(t):
		return true
	default: // the delay has passed meanwhile
		r.a.log.Info("no leader: restarting a task's container locally", "task", r.id, "service", t.Name)
	}
	r.beginNextRun(t, o, run, restart.Attempts)
	return true
}

// awaitLeader reports whether there is a leader, now or before the restart's delay is over. A user's start ends that delay.
func (r *runner) awaitLeader(ctx context.Context, t *object.Task, o observed, run replica.Run, delay time.Duration) bool {
	if r.leaderResponds(ctx) {
		return true
	}
	r.reportDown(t, o, cmp.Or(run.Err(), "its container has exited"))

	if !run.IsExit() { // after a boot it takes a moment to find the leader, which may have replaced the task
		delay = replica.DefaultDelay
	}
	deadline := time.Now().Add(delay)
	for wait.Sleep(ctx, leaderPause) {
		isElecting := r.a.cfg.IsElecting != nil && r.a.cfg.IsElecting()
		if r.leaderResponds(ctx) {
			return true
		}
		if r.isStartRequested() || !isElecting && !time.Now().Before(deadline) {
			break
		}
	}
	return false
}

// endStopped makes end the status of a task whose container a user has stopped. Without a leader it holds that status back, and
// returns true: only a task that has not been reported as ended can start again without one.
func (r *runner) endStopped(ctx context.Context, t *object.Task, o observed, end *object.Status) (again bool) {
	stopped := object.EndStatus(replica.Run{Cause: replica.StoppedByUser, End: end.Time})
	if !r.leaderResponds(ctx) {
		r.reportDown(t, o, stopped.Err)
		r.rest(ctx, leaderPause)
		return true
	}
	*end = stopped
	return false
}

// endedRun returns the run of a container that has exited or is gone.
func (r *runner) endedRun(o observed, end time.Time) replica.Run {
	run := o.run()
	run.Number, run.End = r.reported.Run, end
	if r.reported.State == swarm.TaskStateRunning {
		run.Ready = r.reported.Time
	}
	return run
}

// withExit adds a run to a status, if nobody has asked for the run's end.
func withExit(st object.Status, o observed, run replica.Run) object.Status {
	if run.IsExit() {
		st.OOM = withFinalKill(st.OOM, o)
		st.Exits = replica.AppendExit(st.Exits, run)
		st.ExitCount++
	}
	return st
}

// beginNextRun takes the task back to the state starting, unless a user's command has come first. The start itself is a later step.
func (r *runner) beginNextRun(t *object.Task, o observed, ended replica.Run, attempts replica.Attempts) {
	next, rules := r.nextRun(o, ended, attempts), t.Rules()
	if r.announceRestart(next, rules.KeepsContainer && ended.IsExit()) {
		r.pending = pendingRestart{due: time.Now().Add(ended.Delay), earliest: time.Now().Add(min(ended.Delay, rules.Delay))}
		r.reported = next
		r.a.reporter.put(r.id, next)
	}
}

// nextRun returns the status with which the run after one that has ended begins.
func (r *runner) nextRun(o observed, ended replica.Run, attempts replica.Attempts) object.Status {
	next := withExit(r.reported, o, ended).NextRun()
	next.State, next.Message, next.Time = swarm.TaskStateStarting, "restarting", time.Now().UTC()
	next.Started, next.StopsFirst, next.ExitCode = r.reported.Started, r.reported.StopsFirst, o.exit
	next.Attempts = attempts
	return next
}

// announceRestart shows the exited container as restarting. It returns false if a user's command has come first.
func (r *runner) announceRestart(run object.Status, isAutomatic bool) bool {
	err := r.a.cfg.Crashes.ContainerAwaitRestart(r.container, run, isAutomatic)
	if err != nil {
		r.a.log.Debug("a container does not await its restart", "task", r.id, "container", r.container, "err", err)
		return false
	}

	r.served, r.fault = false, fault{}
	r.pending = pendingRestart{due: time.Now(), earliest: time.Now()}
	return true
}

// awaitRestartTime reports whether a container may start now. If not, it has waited for a while, and the runner must look again.
func (r *runner) awaitRestartTime(ctx context.Context, t *object.Task, o observed) (mayStart bool) {
	isJustPermitted := !t.AwaitsRestart() && !r.pending.due.IsZero()
	isRestart := o.state == container.StateRestarting || t.AwaitsRestart()
	if !isRestart || isJustPermitted {
		return true
	}
	if r.pending.due.IsZero() {
		r.pending = r.resumedRestart(t)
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
func (r *runner) resumedRestart(t *object.Task) pendingRestart {
	var left time.Duration
	if exit, hasExited := t.Life().ExitBeforeRun(); hasExited {
		left = min(exit.Delay, time.Until(exit.End.Add(exit.Delay)))
	}
	if !r.a.cfg.HasLeader() { // the host may have booted, and the leader that it has yet to find may have replaced the task
		left = max(left, replica.DefaultDelay)
	}
	least := min(left, max(t.Rules().Delay, replica.DefaultDelay))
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
			r.reported.Attempts.Backoff = 0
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

// mayStartWithoutLeader reports whether this host knows of nothing that would have let a task's replica start elsewhere.
func (a *Agent) mayStartWithoutLeader(t *object.Task) bool {
	mayBeRemoved := t.SoleWriter && a.cfg.Refused != nil && a.cfg.Refused()
	return !mayBeRemoved && !a.hostLeaves() && !a.isBarredByRemoval(t)
}

// leaderResponds reports whether a leader answers a read. A newly partitioned host still believes that it has one.
func (r *runner) leaderResponds(ctx context.Context) bool {
	if !r.a.cfg.HasLeader() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	_, _, err := r.a.cfg.Store.Range(ctx, object.KeyTask+r.id, true)
	return err == nil
}
