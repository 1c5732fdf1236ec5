package orchestrate

import (
	"slices"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// deployPoll is how often a task that backs off looks whether a deploy has begun.
const deployPoll = 2 * time.Second

// stackCache answers questions about stacks and depends_on, and reads each answer once in a plan.
type stackCache struct {
	services    []*object.Service
	readStack   func(name string) api.Stack                    // may be nil
	dependsOn   func(*object.Service) []api.Dependency         // may be nil
	readRelease func(stack string, number int) *object.Release // may be nil
	// operations are the records of those that are under way.
	operations []*object.Stack

	records    map[string]api.Stack         // the results of readStack
	dependents map[string][]api.Dependency  // the results of dependenciesOn, by service ID
	missing    map[string][]*object.Service // the results of yetToCreate, by stack
}

// stackOf returns the record of a service's stack, which is empty if there is none.
func (c *stackCache) stackOf(s *object.Service) api.Stack {
	return c.stackNamed(s.Spec.Labels[api.LabelStack])
}

func (c *stackCache) stackNamed(name string) api.Stack {
	stack, known := c.records[name]
	if !known && c.readStack != nil {
		stack = c.readStack(name)
		c.records[name] = stack
	}
	return stack
}

// yetToCreate returns the services that the deploy of a service's stack has not created so far.
func (c *stackCache) yetToCreate(s *object.Service) []*object.Service {
	name := s.Spec.Labels[api.LabelStack]
	missing, isKnown := c.missing[name]
	if stack := c.stackNamed(name); !isKnown && stack.HasActiveRollout() && c.readRelease != nil {
		for _, planned := range c.readRelease(name, stack.Rollout.Release).Services {
			if !slices.ContainsFunc(c.services, func(existing *object.Service) bool { return existing.Spec.Name == planned.Spec.Name }) {
				service := &object.Service{ID: planned.Spec.Name}
				service.SetSpec(planned.Spec)
				missing = append(missing, service)
			}
		}
		c.missing[name] = missing
	}
	return missing
}

// rolloutOf returns the rollout that is changing a service, or nil: a deploy of its stack, or an operation that has a step for it.
func (c *stackCache) rolloutOf(s *object.Service) *api.StackRollout {
	for _, record := range c.operations {
		// Only the update of a secret or config goes on judging a service whose step is done.
		isOfService := func(step api.ServiceProgress) bool {
			return step.Service == s.Spec.Name && (!step.Done || record.Rollout.Verb == api.VerbUpdateContent)
		}
		if slices.ContainsFunc(record.Rollout.Services, isOfService) || slices.ContainsFunc(record.Rollout.Undone, isOfService) {
			return record.Rollout
		}
	}
	if stack := c.stackOf(s); stack.HasActiveRollout() {
		return stack.Rollout
	}
	return nil
}

// isDeploying reports whether a rollout of any kind is changing a service. That rollout judges the replicas, and decides what goes back.
func (c *stackCache) isDeploying(s *object.Service) bool { return c.rolloutOf(s) != nil }

// releaseOf returns the ID of the release that a service's new tasks belong to, or "".
func (c *stackCache) releaseOf(s *object.Service) string {
	for _, release := range slices.Backward(c.stackOf(s).Releases) {
		if release.State == api.ReleaseDeployed || release.State == api.ReleaseDeploying || release.State == api.ReleaseFailed {
			return release.ID()
		}
	}
	return ""
}

// dependenciesOn returns the entries of other services' depends_on that name s.
func (c *stackCache) dependenciesOn(s *object.Service) []api.Dependency {
	found, isKnown := c.dependents[s.ID]
	if isKnown || c.dependsOn == nil {
		return found
	}

	for _, other := range c.services {
		if other.ID == s.ID || other.Spec.Labels[api.LabelStack] != s.Spec.Labels[api.LabelStack] {
			continue
		}
		for _, dependency := range c.dependsOn(other) {
			if dependency.Service == s.Spec.Name {
				found = append(found, dependency)
			}
		}
	}
	c.dependents[s.ID] = found
	return found
}

// requires reports whether the depends_on of a job requires another service.
func (c *stackCache) requires(job, other *object.Service) bool {
	if c.dependsOn == nil {
		return false
	}
	return slices.ContainsFunc(c.dependsOn(job), func(d api.Dependency) bool { return d.Required && d.Service == other.Spec.Name })
}

// isRun reports whether a task has been started, and will end by itself: it belongs to a job, or to a service such as a migration.
func (c *stackCache) isRun(s *object.Service, t *object.Task) bool {
	if !live(t) || !released(t) {
		return false
	}
	if isJob(s) {
		return true
	}
	awaitsCompletion := func(d api.Dependency) bool { return d.Condition == api.ConditionCompleted }
	return t.Rules().Condition != swarm.RestartPolicyConditionAny && slices.ContainsFunc(c.dependenciesOn(s), awaitsCompletion)
}

// getsRequests reports whether requests would fail or wait without a task.
func (c *stackCache) getsRequests(s *object.Service, t *object.Task) bool {
	switch {
	case !running(t) || isJob(s):
		return false
	case isDeclaredServer(t):
		return true
	case t.Status.Portless:
		return false
	}

	// The task may serve other containers, as PHP does for nginx. But a worker may listen too, for its metrics, and only compose's
	// replicas report whether they do. A long grace period tells the worker.
	return t.Grace() <= object.DefaultGrace || len(c.dependenciesOn(s)) > 0
}
