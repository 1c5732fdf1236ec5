package deploy

import (
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// serviceOf returns a service of the stack shop, with changes.
func serviceOf(name string, changes ...func(*api.ReleaseService)) api.ReleaseService {
	s := api.ReleaseService{Spec: swarm.ServiceSpec{
		Annotations:  swarm.Annotations{Name: name, Labels: map[string]string{api.LabelStack: "shop"}},
		TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "app:1"}},
	}}
	for _, change := range changes {
		change(&s)
	}
	return s
}

func mounting(m mount.Mount) func(*api.ReleaseService) {
	return func(s *api.ReleaseService) { s.Spec.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{m} }
}

// stackOf returns the stack shop on two hosts.
func stackOf(services ...api.ReleaseService) *stackState {
	s := &stackState{name: "shop"}
	for _, name := range []string{"host1", "host2"} {
		s.nodes = append(s.nodes, swarm.Node{ID: name, Description: swarm.NodeDescription{Hostname: name}})
	}
	for _, v := range services {
		s.services = append(s.services, swarm.Service{ID: v.Spec.Name, Spec: v.Spec})
	}
	return s
}
