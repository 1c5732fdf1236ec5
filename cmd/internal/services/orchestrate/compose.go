package orchestrate

import (
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// A compose service's tasks know their stack's release. If they keep failing, as jobs and starts can, the delay between them grows.
// lasting.go has the rules for the tasks that keep their container.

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
