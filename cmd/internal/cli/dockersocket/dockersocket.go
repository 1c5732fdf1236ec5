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

// Choose sets the label in spec, unless the user has. current is the service that exists, or nil. If Choose has had to guess, it
// returns the guess as a sentence, and the value that changes it.
func Choose(spec *swarm.ServiceSpec, current *swarm.ServiceSpec) (guess, other string) {
	sources := api.DockerMounts(*spec)
	if len(sources) == 0 || labelOf(spec) != "" {
		return "", ""
	}
	if stored := labelOf(current); stored != "" {
		setLabel(spec, stored)
		return "", ""
	}

	paths := strings.Join(sources, " and ")
	// A service without the label, as from Docker's client, leaves the choice to each container's host. Only that host knows
	// whose socket the service has, and a deploy must not give it the other engine's.
	if current != nil && len(api.DockerMounts(*current)) > 0 {
		return fmt.Sprintf("%s gets Docker's own %s on a host where Docker runs, and otherwise minictl's", spec.Name, paths), api.SocketOfMinictl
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
