package deploy

import (
	"cmp"
	"context"
	"fmt"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/cmd/internal/cli/dockersocket"
)

// chooseDockerSockets decides whose socket each service gets where it mounts Docker's, and adds a note for each guess.
func (d *deployer) chooseDockerSockets(ctx context.Context, stack *stackState, app *composefile.Application) {
	for i := range app.Services {
		spec := &app.Services[i].Spec
		var current *swarm.ServiceSpec
		if service := stack.service(spec.Name); service != nil {
			current = &service.Spec
		}

		guess, other := dockersocket.Choose(spec, current, func() *bool { return d.dockerListensFor(ctx, stack, *current) })
		if guess != "" {
			app.Note(spec.Name, fmt.Sprintf("%s: %s: %s changes that", guess, api.KeyDockerSocket, other))
		}
	}
}

// dockerListensFor reports whether Docker runs on a deployed service's host. It returns nil if that host cannot tell.
func (d *deployer) dockerListensFor(ctx context.Context, stack *stackState, spec swarm.ServiceSpec) *bool {
	host := stack.localHostname()
	if placement := spec.TaskTemplate.Placement; placement != nil {
		host = cmp.Or(composefile.HostOf(placement.Constraints), host)
	}
	hostClient, err := d.clientOn(stack, host)
	if err != nil {
		return nil
	}
	remains, _ := clusterapi.New(hostClient).DockerRemains(ctx, stack.name)
	return remains.Listens
}
