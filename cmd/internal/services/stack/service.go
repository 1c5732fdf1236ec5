package stack

import (
	"cmp"
	"slices"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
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

// isGlobal reports whether a service has one replica on each eligible host.
func isGlobal(spec swarm.ServiceSpec) bool {
	return spec.Mode.Global != nil || spec.Mode.GlobalJob != nil
}

// replicasOf returns how many replicas must run or complete. It does not apply to the global modes.
func replicasOf(spec swarm.ServiceSpec) int {
	count := new(uint64(1))
	if replicated := spec.Mode.Replicated; replicated != nil {
		count = cmp.Or(replicated.Replicas, count)
	}
	if job := spec.Mode.ReplicatedJob; job != nil {
		count = cmp.Or(job.TotalCompletions, job.MaxConcurrent, count)
	}
	return int(*count)
}

// mayComplete reports whether a replica that exits with code 0 has done its work, rather than failed.
func mayComplete(spec swarm.ServiceSpec) bool {
	return api.IsJob(spec) || spec.TaskTemplate.ContainerSpec.Labels[api.LabelMayComplete] == "true"
}

// portsOf returns a sorted copy of a service's ports, with the defaults filled in.
func portsOf(spec swarm.ServiceSpec) []swarm.PortConfig {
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

// withoutPorts returns a copy of spec that lacks the given ports.
func withoutPorts(spec swarm.ServiceSpec, ports []swarm.PortConfig) swarm.ServiceSpec {
	spec = api.CloneSpec(spec)
	if spec.EndpointSpec != nil {
		spec.EndpointSpec.Ports = filter(portsOf(spec), func(port swarm.PortConfig) bool { return !slices.Contains(ports, port) })
	}
	return spec
}

// updateState returns the state of a service's latest rolling update, or "" if the service has had none.
func updateState(service *swarm.Service) swarm.UpdateState {
	if service.UpdateStatus == nil {
		return ""
	}
	return service.UpdateStatus.State
}

// isUpdating reports whether a service's rolling update, or the rollback of that update, is in progress.
func isUpdating(service *swarm.Service) bool {
	state := updateState(service)
	return state == swarm.UpdateStateUpdating || state == swarm.UpdateStateRollbackStarted
}

// isPaused reports whether a service's rolling update, or the rollback of that update, is paused.
func isPaused(service *swarm.Service) bool {
	state := updateState(service)
	return state == swarm.UpdateStatePaused || state == swarm.UpdateStateRollbackPaused
}

// isRolledBack reports whether a service has returned to its previous spec, even if its replicas have not yet.
func isRolledBack(service *swarm.Service) bool {
	switch updateState(service) {
	case swarm.UpdateStateRollbackStarted, swarm.UpdateStateRollbackPaused, swarm.UpdateStateRollbackCompleted:
		return true
	}
	return false
}

// hasEnded reports whether a task is in a final state.
func hasEnded(task swarm.Task) bool {
	switch task.Status.State {
	case swarm.TaskStateComplete, swarm.TaskStateFailed, swarm.TaskStateRejected, swarm.TaskStateShutdown, swarm.TaskStateOrphaned:
		return true
	}
	return false
}
