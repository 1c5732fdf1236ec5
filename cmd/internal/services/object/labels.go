package object

import (
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/replica"
	"github.com/minictl/minictl/runtime/container"
)

// Docker's labels on a task's container.
const (
	LabelTask        = "com.docker.swarm.task"
	LabelTaskID      = "com.docker.swarm.task.id"
	LabelTaskName    = "com.docker.swarm.task.name"
	LabelNode        = "com.docker.swarm.node.id"
	LabelService     = api.LabelServiceID
	LabelServiceName = "com.docker.swarm.service.name"
)

// LabelName on a task's container is the name that it takes when it starts, if its service has chosen one.
const LabelName = "io.minictl.container-name"

// LabelHostname on a task's container holds Task.Hostname.
const LabelHostname = "io.minictl.hostname"

// LabelRelease on a task's container holds Task.Release.
const LabelRelease = "io.minictl.release"

// IsTaskContainer reports whether a container of that name is a task's. Its labels alone prove nothing: a user's container
// may have inherited them from an image that was committed from a replica.
func IsTaskContainer(name string, labels map[string]string) bool {
	name = strings.TrimPrefix(name, "/")
	return strings.HasSuffix(labels[LabelTaskName], "."+labels[LabelTaskID]) && (name == labels[LabelTaskName] || name == labels[LabelName])
}

// IsComposeReplica is IsTaskContainer for the tasks of compose services alone.
func IsComposeReplica(name string, labels map[string]string) bool {
	return replica.RulesOfContainer(labels).InProject && IsTaskContainer(name, labels)
}

// ServiceOf returns the service whose task a container is. Both results are empty for any other container.
func ServiceOf(spec *container.Spec) (id, name string) {
	if spec.Config == nil || !IsTaskContainer(spec.Name, spec.Config.Labels) {
		return "", ""
	}
	return spec.Config.Labels[LabelService], spec.Config.Labels[LabelServiceName]
}

// Marked reports whether an object has a label, whatever its value.
func Marked(a swarm.Annotations, label string) bool {
	_, has := a.Labels[label]
	return has
}
