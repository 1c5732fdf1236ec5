package deploy

import (
	"fmt"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/cmd/internal/cli/dockersocket"
)

// chooseDockerSockets decides whose socket each service gets where it mounts Docker's, and adds a note for each guess.
func chooseDockerSockets(stack *stackState, app *composefile.Application) {
	for i := range app.Services {
		spec := &app.Services[i].Spec
		var current *swarm.ServiceSpec
		if service := stack.service(spec.Name); service != nil {
			current = &service.Spec
		}

		guess, other := dockersocket.Choose(spec, current)
		if guess != "" {
			app.Note(spec.Name, fmt.Sprintf("%s: %s: %s changes that", guess, api.KeyDockerSocket, other))
		}
	}
}
