package deploy

import (
	"cmp"
	"maps"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/sparse"
)

// count is how far the replicas of a service's present spec have come.
type count struct {
	wanted    int
	started   int // their containers have, at some time
	running   int // and are ready
	completed int
	// stopped is set if a replica has ended without completing, and nothing will start it again.
	stopped bool
	// waiting is a task that is on its way, if any: one that finds no host, or else the oldest.
	waiting *swarm.Task
}

// whole reports whether every replica runs or has done its work.
func (c count) whole() bool { return c.running+c.completed >= c.wanted }

// countOf counts a service's tasks, which are ordered oldest first.
func countOf(s *swarm.Service, tasks []swarm.Task) (c count) {
	replicas := replicasIn(s, tasks)
	for _, attempts := range replicas {
		last := attempts[len(attempts)-1]
		switch state := last.Status.State; {
		case state == swarm.TaskStateRunning && wanted(last) && !isJob(s.Spec):
			c.running++
		case state == swarm.TaskStateComplete && mayComplete(s.Spec):
			c.completed++
		case ended(last):
			c.stopped = c.stopped || givenUp(s.Spec, last)
		case c.waiting == nil || last.CreatedAt.Before(c.waiting.CreatedAt):
			c.waiting = &last
		}

		if slices.ContainsFunc(attempts, hasStarted) {
			c.started++
		}
	}

	// After a change of constraints or ports, such a task is the successor of one that still counts.
	c.waiting = cmp.Or(find(tasks, func(t *swarm.Task) bool {
		return t.Status.State == swarm.TaskStatePending && t.Status.Err != "" && wanted(*t) && current(s, *t)
	}), c.waiting)

	c.wanted = replicasOf(s.Spec)
	if isGlobal(s.Spec) {
		c.wanted = max(hostsOf(s, tasks, replicas), 1)
	}
	return c
}

// hostsOf counts the hosts that are to run a global service. The leader creates their tasks at once, but updates them in turn.
func hostsOf(s *swarm.Service, tasks []swarm.Task, replicas map[replica][]swarm.Task) int {
	hosts := maps.Clone(replicas)
	for _, t := range tasks {
		if !current(s, t) && wanted(t) && !ended(t) {
			hosts[replica{node: t.NodeID}] = nil
		}
	}
	return len(hosts)
}

type replica struct {
	slot int
	node string // in a global service
}

// replicasIn returns each replica's attempts to run the service's present spec.
func replicasIn(s *swarm.Service, tasks []swarm.Task) map[replica][]swarm.Task {
	out := map[replica][]swarm.Task{}
	for _, t := range tasks {
		r := replica{slot: t.Slot}
		if isGlobal(s.Spec) {
			r = replica{node: t.NodeID}
		}

		switch {
		case t.DesiredState == swarm.TaskStateRemove:
		case !current(s, t), failedElsewhere(s, t): // what ended before it belongs to an earlier time with the present spec
			out[r] = slices.DeleteFunc(out[r], ended)
		case wanted(t) || ended(t): // any other was given up, as on a host that is down
			out[r] = append(out[r], t)
		}
	}

	for r, attempts := range out {
		switch i := slices.IndexFunc(attempts, func(t swarm.Task) bool { return !ended(t) }); {
		case i >= 0: // while a replica moves, its older task still serves
			out[r] = attempts[:i+1]
		case len(attempts) == 0, dismissed(s.Spec, attempts[len(attempts)-1]):
			delete(out, r)
		}
	}
	return out
}

// failedElsewhere reports whether a global service's task has ended badly under other constraints. These may exclude its host.
func failedElsewhere(s *swarm.Service, t swarm.Task) bool {
	none := &swarm.Placement{}
	was, now := cmp.Or(t.Spec.Placement, none), cmp.Or(s.Spec.TaskTemplate.Placement, none)
	return isGlobal(s.Spec) && unfinished(t) && !slices.Equal(was.Constraints, now.Constraints)
}

// dismissed reports whether a global service no longer wants a replica on its last task's host.
func dismissed(spec swarm.ServiceSpec, last swarm.Task) bool {
	return isGlobal(spec) && last.Status.State == swarm.TaskStateShutdown && !givenUp(spec, last)
}

// current reports whether a task is of its service's present spec. The leader replaces one whose host no longer suits.
func current(s *swarm.Service, t swarm.Task) bool {
	if s.JobStatus != nil {
		return t.JobIteration != nil && *t.JobIteration == s.JobStatus.JobIteration
	}

	t.Spec.Placement = s.Spec.TaskTemplate.Placement
	return sparse.Equal(t.Spec, s.Spec.TaskTemplate) // as the leader compares
}

func wanted(t swarm.Task) bool {
	return t.DesiredState != swarm.TaskStateShutdown && t.DesiredState != swarm.TaskStateRemove
}

func ended(t swarm.Task) bool {
	switch t.Status.State {
	case swarm.TaskStateComplete, swarm.TaskStateFailed, swarm.TaskStateRejected, swarm.TaskStateShutdown, swarm.TaskStateOrphaned:
		return true
	}
	return false
}

func unfinished(t swarm.Task) bool { return ended(t) && t.Status.State != swarm.TaskStateComplete }

// hasStarted includes a container that has crashed since, as in compose: it may be waiting for its dependent.
func hasStarted(t swarm.Task) bool {
	return api.TaskStarted(t) || t.Status.State == swarm.TaskStateFailed && t.Status.ContainerStatus != nil
}

func isJob(spec swarm.ServiceSpec) bool {
	return spec.Mode.ReplicatedJob != nil || spec.Mode.GlobalJob != nil
}

func isGlobal(spec swarm.ServiceSpec) bool {
	return spec.Mode.Global != nil || spec.Mode.GlobalJob != nil
}

// mayComplete reports whether a replica that exits with 0 has done its work.
func mayComplete(spec swarm.ServiceSpec) bool {
	return isJob(spec) || spec.TaskTemplate.ContainerSpec.Labels[api.LabelMayComplete] == "true"
}

func neverRestarts(spec swarm.TaskSpec) bool {
	return spec.RestartPolicy != nil && spec.RestartPolicy.Condition == swarm.RestartPolicyConditionNone
}

// givenUp reports whether a replica whose last task has ended gets no other.
func givenUp(spec swarm.ServiceSpec, last swarm.Task) bool {
	switch r := spec.TaskTemplate.RestartPolicy; {
	case r == nil:
		return false
	case neverRestarts(spec.TaskTemplate):
		return true
	case r.Condition == swarm.RestartPolicyConditionOnFailure && last.Status.State == swarm.TaskStateComplete:
		return true
	default: // the leader shuts a task down and creates its successor in one step
		return r.MaxAttempts != nil && *r.MaxAttempts > 0 && !wanted(last)
	}
}

func updateState(s *swarm.Service) swarm.UpdateState {
	if s.UpdateStatus == nil {
		return ""
	}
	return s.UpdateStatus.State
}

func paused(s *swarm.Service) bool {
	return updateState(s) == swarm.UpdateStatePaused || updateState(s) == swarm.UpdateStateRollbackPaused
}

func updating(s *swarm.Service) bool {
	return updateState(s) == swarm.UpdateStateUpdating || updateState(s) == swarm.UpdateStateRollbackStarted
}
