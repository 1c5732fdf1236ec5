package orchestrate

import (
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
)

// A replica of a compose service restarts as a new task, like any other, so all rules for data and failures apply. This file
// has what differs: the delay grows, and the task stays on the host where the agent can hand it the replica's files.

// deployPoll is how often a task that backs off looks whether a deploy has begun.
const deployPoll = 2 * time.Second

// stackOf returns the record of a service's stack, which is empty if there is none.
func (p *plan) stackOf(s *object.Service) api.Stack {
	name := s.Spec.Labels[api.LabelStack]
	stack, known := p.stacks[name]
	if !known && p.Stack != nil {
		stack = p.Stack(name)
		p.stacks[name] = stack
	}
	return stack
}

// isDeploying reports whether a rollout of the service's stack is under way.
func (p *plan) isDeploying(s *object.Service) bool {
	rollout := p.stackOf(s).Rollout
	return rollout != nil && !rollout.State.Ended()
}

// releaseOf returns the ID of the release that a service's new tasks belong to, or "".
func (p *plan) releaseOf(s *object.Service) string {
	// A service's own update can roll back before the stack's rollout has noticed.
	isRollingBack := s.Update != nil && s.Update.State == swarm.UpdateStateRollbackStarted

	for _, release := range slices.Backward(p.stackOf(s).Releases) {
		isAttempt := release.State == api.ReleaseDeploying || release.State == api.ReleaseFailed
		if release.State == api.ReleaseDeployed || isAttempt && !isRollingBack {
			return release.ID()
		}
	}
	return ""
}

// backOff lengthens the delay of t, which follows last, if the replica keeps exiting. Any update of the service, even
// one that changes nothing, lets the back-off start over.
func (p *plan) backOff(s *object.Service, t, last *object.Task) {
	if t.FromCompose() && last.RanShort() && last.Version == s.Version {
		t.ShortRuns = last.ShortRuns + 1
		t.Delay = max(t.Delay, object.Backoff(t.ShortRuns))
	}
}

// policyDelay returns a task's delay without the back-off.
func policyDelay(t *object.Task) time.Duration {
	if t.ShortRuns > 0 {
		return restartDelay(t.Spec)
	}
	return t.Delay
}

// startWait returns how long to wait before asking again whether a task may start. It is 0 or less once the task may.
func (p *plan) startWait(s *object.Service, t *object.Task) time.Duration {
	if wait := policyDelay(t) - p.age(t); wait > 0 || t.ShortRuns == 0 {
		return wait
	}
	if t.Version != s.Version || p.isDeploying(s) {
		// The user may have cured the cause, as in another service, and waits for this replica's outcome.
		return 0
	}
	return min(t.Delay-p.age(t), deployPoll)
}

// filesHolder returns the task whose container has the files of a compose service's replica, or nil. tasks are the
// replica's, oldest first.
func (p *plan) filesHolder(s *object.Service, tasks []*object.Task) *object.Task {
	for _, t := range slices.Backward(tasks) {
		if t.FromCompose() && t.Status.Container != "" && !p.outdated(s, t) {
			return t
		}
	}
	return nil
}

// placeWithFiles places t on the host that has its replica's files, if the limits allow that. It returns that node, or "".
func (p *plan) placeWithFiles(s *object.Service, t *object.Task, limits schedule.Limits) string {
	host := p.restartHost(s, t)
	if host == "" {
		return ""
	}
	node, _ := p.hosts.Place(t, within(limits, []string{host}))
	return node
}

// restartHost returns the node on which t would find its replica's files, or "" if t is free to go anywhere.
func (p *plan) restartHost(s *object.Service, t *object.Task) string {
	if !t.FromCompose() || s == p.rebalancing {
		return ""
	}

	var earlier []*object.Task
	for _, other := range p.tasks {
		if other != t && other.SameReplica(t) && !p.outdated(s, other) {
			earlier = append(earlier, other)
		}
	}
	slices.SortFunc(earlier, object.Older)

	holder := p.filesHolder(s, earlier)
	if holder == nil || failedToStart(earlier[len(earlier)-1]) { // that may be the host's fault
		return ""
	}
	if holder.Node != t.StableOn && schedule.HasFailedOften(t, holder.Node) {
		return "" // the replica has never worked there, so another host is worth more than its files
	}
	return holder.Node
}

// stableHost returns the StableOn of a slot's next task.
func (p *plan) stableHost(s *object.Service, sl *slot) string {
	for _, t := range slices.Backward(sl.tasks) {
		switch {
		case p.outdated(s, t):
		case !t.Status.Started.IsZero() && !t.RanShort():
			return t.Node
		default:
			return t.StableOn
		}
	}
	return ""
}

// failedToStart reports whether a task has failed without a sign that its program has run.
func failedToStart(t *object.Task) bool {
	hasRun := t.Status.ExitCode != 0 || !t.Status.Started.IsZero()
	return t.State() == swarm.TaskStateRejected || t.State() == swarm.TaskStateFailed && !hasRun
}
