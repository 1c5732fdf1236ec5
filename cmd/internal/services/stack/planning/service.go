package planning

import (
	"cmp"
	"slices"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// This file has accessors for Docker's service and task types.

// modeOf returns the name of a service's mode.
func modeOf(spec swarm.ServiceSpec) string {
	switch {
	case spec.Mode.Global != nil:
		return "global"
	case spec.Mode.GlobalJob != nil:
		return "global-job"
	case spec.Mode.ReplicatedJob != nil:
		return "replicated-job"
	}
	return "replicated"
}

// IsGlobal reports whether a service has one replica on each eligible host.
func IsGlobal(spec swarm.ServiceSpec) bool {
	return spec.Mode.Global != nil || spec.Mode.GlobalJob != nil
}

// ReplicasOf returns how many replicas must run or complete. It does not apply to the global modes.
func ReplicasOf(spec swarm.ServiceSpec) int {
	count := new(uint64(1))
	if replicated := spec.Mode.Replicated; replicated != nil {
		count = cmp.Or(replicated.Replicas, count)
	}
	if job := spec.Mode.ReplicatedJob; job != nil {
		count = cmp.Or(job.TotalCompletions, job.MaxConcurrent, count)
	}
	return int(*count)
}

// PortsOf returns a sorted copy of a service's ports, with the defaults filled in.
func PortsOf(spec swarm.ServiceSpec) []swarm.PortConfig {
	if spec.EndpointSpec == nil {
		return nil
	}

	var ports []swarm.PortConfig
	for _, port := range spec.EndpointSpec.Ports {
		port.Protocol = cmp.Or(port.Protocol, network.TCP)
		port.PublishMode = cmp.Or(port.PublishMode, swarm.PortConfigPublishModeIngress)
		ports = append(ports, port)
	}
	slices.SortFunc(ports, swarm.PortConfig.Compare)
	return ports
}

// WithoutPorts returns a copy of spec that lacks the given ports.
func WithoutPorts(spec swarm.ServiceSpec, ports []swarm.PortConfig) swarm.ServiceSpec {
	spec = api.CloneSpec(spec)
	if spec.EndpointSpec != nil {
		isDropped := xslices.Set(ports)
		spec.EndpointSpec.Ports = xslices.Filter(PortsOf(spec), func(port swarm.PortConfig) bool { return !isDropped[port] })
	}
	return spec
}

// RollsBackOnFailure reports whether a service's failed update goes back by itself, once no rollout is changing the service.
func RollsBackOnFailure(spec swarm.ServiceSpec) bool {
	return spec.UpdateConfig != nil && spec.UpdateConfig.FailureAction == swarm.UpdateFailureActionRollback
}

// ServiceFromSpec returns a stand-in for a service that is not stored. Its name serves as its ID.
func ServiceFromSpec(spec swarm.ServiceSpec) *object.Service {
	service := &object.Service{ID: spec.Name}
	service.SetSpec(spec)
	return service
}

// HasServiceOfStack reports whether one of the services belongs to the named stack.
func HasServiceOfStack(services []*object.Service, stackName string) bool {
	return slices.ContainsFunc(services, func(service *object.Service) bool {
		return service.Spec.Labels[api.LabelStack] == stackName
	})
}
