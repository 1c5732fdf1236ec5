// Package dockersocket chooses whose socket and volumes a stack's service gets where it mounts Docker's. The choice is made once, and
// is stored in the service as api.LabelDockerSocket.
package dockersocket

import (
	"fmt"
	"maps"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// Choose sets the label in spec, unless the user has. current is the service that exists, or nil. dockerListens reports whether Docker
// runs on the service's host, or returns nil if that host cannot tell. If Choose has had to guess, it returns the guess as a
// sentence, and the other value.
func Choose(spec *swarm.ServiceSpec, current *swarm.ServiceSpec, dockerListens func() *bool) (guess, other string) {
	sources := api.DockerMounts(*spec)
	if len(sources) == 0 || labelOf(spec) != "" {
		return "", ""
	}
	if stored := labelOf(current); stored != "" {
		setLabel(spec, stored)
		return "", ""
	}

	paths := strings.Join(sources, " and ")
	// An earlier release gave the service Docker's socket whenever there was one, and an upgrade must not take that away.
	if current != nil && len(api.DockerMounts(*current)) > 0 {
		listens := dockerListens()
		if listens == nil {
			return "", "" // a later deploy chooses
		}
		if *listens {
			setLabel(spec, api.SocketOfDocker)
			return fmt.Sprintf("%s keeps Docker's own %s, and sees nothing of minictl there", spec.Name, paths), api.SocketOfMinictl
		}
	}
	setLabel(spec, api.SocketOfMinictl)
	return fmt.Sprintf("%s gets minictl's in place of Docker's %s", spec.Name, paths), api.SocketOfDocker
}

func labelOf(spec *swarm.ServiceSpec) string {
	if spec == nil || spec.TaskTemplate.ContainerSpec == nil {
		return ""
	}
	return spec.TaskTemplate.ContainerSpec.Labels[api.LabelDockerSocket]
}

func setLabel(spec *swarm.ServiceSpec, value string) {
	labels := map[string]string{}
	maps.Copy(labels, spec.TaskTemplate.ContainerSpec.Labels)
	labels[api.LabelDockerSocket] = value
	spec.TaskTemplate.ContainerSpec.Labels = labels
}
