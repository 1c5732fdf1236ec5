package checks

import (
	"fmt"
	"slices"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
)

// want returns a service of the stack shop, with changes.
func want(name string, changes ...func(*api.ReleaseService)) api.ReleaseService {
	s := api.ReleaseService{Spec: swarm.ServiceSpec{
		Annotations:  swarm.Annotations{Name: name, Labels: map[string]string{api.LabelStack: "shop"}},
		TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "app:1"}},
	}}
	for _, change := range changes {
		change(&s)
	}
	return s
}

func host(name string, state swarm.NodeState) swarm.Node {
	n := swarm.Node{ID: name, Description: swarm.NodeDescription{Hostname: name}, Status: swarm.NodeStatus{State: state}}
	n.Spec.Availability = swarm.NodeAvailabilityActive
	return n
}

func releaseOf(services ...api.ReleaseService) *api.ReleaseSpec {
	return &api.ReleaseSpec{Services: services}
}

// stackOf returns the stack shop, where each of the services has one task in the given state.
func stackOf(state swarm.TaskState, services ...api.ReleaseService) *planning.State {
	s := &planning.State{Name: "shop", Nodes: []swarm.Node{host("host1", swarm.NodeStateReady), host("host2", swarm.NodeStateReady)}}
	for _, v := range services {
		storeService(s, v)
		addTask(s, v.Spec.Name, state)
	}
	return s
}

// storeService does what the daemon does with a spec.
func storeService(s *planning.State, v api.ReleaseService) {
	if s.Service(v.Spec.Name) == nil {
		s.Services = append(s.Services, swarm.Service{ID: v.Spec.Name, Spec: v.Spec})
	}
	s.Service(v.Spec.Name).Spec = api.CloneSpec(v.Spec)
	countReplicas(s)
}

// countReplicas does what the daemon does with the services and tasks that it has.
func countReplicas(s *planning.State) {
	facts := servicestatus.Facts{Self: "elsewhere", Nodes: map[string]object.Node{}}
	for _, n := range s.Nodes {
		facts.Nodes[n.ID] = object.NodeOf(n)
	}

	s.Stored = map[string]*object.Service{}
	s.ReplicaCounts = map[string]api.ReplicaCount{}
	for _, v := range s.Services {
		stored := &object.Service{ID: v.ID, Spec: v.Spec, Update: v.UpdateStatus, Stopped: v.Spec.Labels[api.LabelStopped] == "true"}
		s.Stored[v.ID] = stored
		switch mode, one := &stored.Spec.Mode, new(uint64(1)); {
		case mode.ReplicatedJob != nil:
			mode.ReplicatedJob = &swarm.ReplicatedJob{MaxConcurrent: one}
		case *mode == swarm.ServiceMode{}:
			mode.Replicated = &swarm.ReplicatedService{Replicas: one}
		}
		s.ReplicaCounts[v.ID] = facts.Progress([]*object.Service{stored}, slices.Clone(s.Tasks))[0]
	}
}

// addTask gives a service's one replica a new task, and ends the one before.
func addTask(s *planning.State, name string, state swarm.TaskState) *object.Task {
	for _, t := range s.Tasks {
		if t.Service != name {
			continue
		}
		t.Desired = swarm.TaskStateShutdown
		if !t.Ended() {
			t.Status.State = swarm.TaskStateShutdown
		}
	}

	n := len(s.Tasks)
	spec := api.CloneSpec(s.Service(name).Spec)
	t := &object.Task{
		ID: fmt.Sprint("task", n), Created: time.Unix(int64(n), 0), Service: name, Slot: 1, Node: "host1", Version: uint64(n + 1),
		Spec: spec.TaskTemplate, Desired: swarm.TaskStateRunning,
	}
	t.Status = object.Status{State: state, Time: t.Created, Container: t.ID, PID: 1}
	if planning.IsGlobal(spec) {
		t.Slot = 0
	}
	switch state {
	case swarm.TaskStatePending:
		t.Node, t.Waiting, t.Status = "", "no suitable node", object.Status{}
	case swarm.TaskStateFailed:
		t.Status.Err = fmt.Sprint("exit ", n)
	}

	s.Tasks = append(s.Tasks, t)
	countReplicas(s)
	return t
}

func mounting(m mount.Mount) func(*api.ReleaseService) {
	return func(s *api.ReleaseService) { s.Spec.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{m} }
}
