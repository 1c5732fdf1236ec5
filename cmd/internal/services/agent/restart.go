package agent

import (
	"cmp"
	"context"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/wait"
)

const (
	// answerTimeout is how long a leader may take to answer before it counts as lost.
	answerTimeout = 5 * time.Second
	// leaderPause is the interval at which a local restart looks whether it is still needed.
	leaderPause = 250 * time.Millisecond
)

// restartLocally restarts a container that has ended as end says, while there is no leader to replace its task. It returns
// true if the end must not be reported.
func (r *runner) restartLocally(ctx context.Context, t *object.Task, o observed, end object.Status) bool {
	staysDown := !restarts(t.Spec.RestartPolicy, end.State) || end.StoppedByUser || end.Exhausted
	if o.id == "" || !t.Wanted() || t.Iteration != nil || staysDown || r.leaderResponds(ctx) {
		return false
	}
	r.reportDown(t, o, cmp.Or(end.Err, "its container has exited"))

	pause := delay(t.Spec.RestartPolicy)
	if t.FromCompose() {
		pause = max(pause, r.nextBackoff(o))
	}
	if o.interrupted { // not the program's doing; this is for finding a leader, which may have replaced the task
		pause = object.DefaultDelay
	}
	// An election is waited out. A restart would hide the crash from the next leader, which may be judging a deploy.
	until := time.Now().Add(max(pause, leaderPause))
	for isElecting := false; isElecting || time.Now().Before(until); {
		isElecting = r.a.cfg.IsElecting != nil && r.a.cfg.IsElecting()
		if !wait.Sleep(ctx, leaderPause) {
			return true
		}
		if r.leaderResponds(ctx) {
			return false
		}
	}

	if !r.a.mayStartWithoutLeader(t) {
		return true
	}

	r.a.log.Info("no leader: restarting a task's container locally", "task", r.id, "service", t.Name)
	if t.Lasting {
		r.restartInPlace(t, o, nil)
		return true
	}
	if err := r.start(ctx, t, o); err != nil && ctx.Err() == nil {
		r.a.log.Error("restart a task's container; will retry", "task", r.id, "service", t.Name, "err", err)
		wait.Sleep(ctx, object.DefaultDelay)
	}
	return true
}

// mayStartWithoutLeader reports whether this host knows of nothing that would have let a task's replica start elsewhere.
func (a *Agent) mayStartWithoutLeader(t *object.Task) bool {
	mayBeRemoved := t.SoleWriter && a.cfg.Refused != nil && a.cfg.Refused()
	return !mayBeRemoved && !a.hostLeaves() && !a.isBarredByRemoval(t)
}

// nextBackoff counts the run that has just ended, and returns the least delay before the next.
func (r *runner) nextBackoff(o observed) time.Duration {
	if time.Since(cmp.Or(r.startedAt, o.started)) < object.StableRun {
		r.shortRuns++
	} else {
		r.shortRuns = 0
	}
	return object.Backoff(r.shortRuns)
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

// restarts reports whether a policy restarts a task that has ended in the given state.
func restarts(p *swarm.RestartPolicy, end swarm.TaskState) bool {
	if p == nil {
		return true
	}
	switch p.Condition {
	case swarm.RestartPolicyConditionNone:
		return false
	case swarm.RestartPolicyConditionOnFailure:
		return end != swarm.TaskStateComplete
	}
	return true
}

func delay(p *swarm.RestartPolicy) time.Duration {
	if p == nil || p.Delay == nil {
		return object.DefaultDelay
	}
	return *p.Delay
}
