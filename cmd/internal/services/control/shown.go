package control

import (
	"cmp"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"
)

// shownTask returns a task's spec with the two fields that Swarm reports even if they were never set.
func shownTask(t swarm.TaskSpec) swarm.TaskSpec {
	if t.ContainerSpec != nil {
		t.ContainerSpec = new(*t.ContainerSpec)
		t.ContainerSpec.Isolation = cmp.Or(t.ContainerSpec.Isolation, container.IsolationDefault)
	}
	if t.RestartPolicy != nil {
		t.RestartPolicy = new(*t.RestartPolicy)
		t.RestartPolicy.MaxAttempts = cmp.Or(t.RestartPolicy.MaxAttempts, new(uint64))
	}
	return t
}

func shownSpec(s *swarm.ServiceSpec) *swarm.ServiceSpec {
	if s != nil {
		s = new(*s)
		s.TaskTemplate = shownTask(s.TaskTemplate)
	}
	return s
}

// keepSpelling leaves those fields as they are stored if an update only spells them differently, so that it replaces no
// replica.
func keepSpelling(now *swarm.TaskSpec, was swarm.TaskSpec) {
	a, b := shownTask(*now), shownTask(was)
	if b.ContainerSpec != nil && a.ContainerSpec.Isolation == b.ContainerSpec.Isolation {
		now.ContainerSpec.Isolation = was.ContainerSpec.Isolation
	}
	if sameJSON(a.RestartPolicy, b.RestartPolicy) {
		now.RestartPolicy = was.RestartPolicy
	}
}
