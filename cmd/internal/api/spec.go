package api

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/moby/moby/api/types/swarm"
)

// IsJob reports whether a service runs to completion.
func IsJob(spec swarm.ServiceSpec) bool {
	return spec.Mode.ReplicatedJob != nil || spec.Mode.GlobalJob != nil
}

// CloneSpec returns a deep copy of a spec.
func CloneSpec(spec swarm.ServiceSpec) (out swarm.ServiceSpec) {
	// The variables and the ports can be hundreds of kilobytes, and hold no pointers. So they need not go through JSON.
	var env []string
	if container := spec.TaskTemplate.ContainerSpec; container != nil {
		env = append(env, container.Env...)
		spec.TaskTemplate.ContainerSpec = new(*container)
		spec.TaskTemplate.ContainerSpec.Env = nil
	}
	var ports []swarm.PortConfig
	if endpoint := spec.EndpointSpec; endpoint != nil {
		ports = append(ports, endpoint.Ports...)
		spec.EndpointSpec = new(*endpoint)
		spec.EndpointSpec.Ports = nil
	}

	b, _ := json.Marshal(spec) // API types
	_ = json.Unmarshal(b, &out)
	if env != nil {
		out.TaskTemplate.ContainerSpec.Env = env
	}
	if ports != nil {
		out.EndpointSpec.Ports = ports
	}
	return out
}

// ShortImage cuts a reference's digest to the twelve digits of an ID.
func ShortImage(ref string) string {
	if name, hex, pinned := strings.Cut(ref, "@sha256:"); pinned {
		return fmt.Sprintf("%s@%.12s", name, hex)
	}
	return ref
}

// TaskFailure returns why a task has failed, or "". Exiting with 0 is a failure unless the task is a job's or periodic.
func TaskFailure(t swarm.Task) string {
	switch state := t.Status.State; {
	case state == swarm.TaskStateFailed, state == swarm.TaskStateRejected:
		return cmp.Or(PlainTaskError(t.Status.Err), string(state))
	case state == swarm.TaskStateComplete && t.JobIteration == nil && !Periodic(t.Spec):
		return "its program exited with code 0"
	}
	return ""
}
