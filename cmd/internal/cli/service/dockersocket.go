package service

import (
	"context"
	"fmt"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/dockersocket"
)

// chooseDockerSocket decides whose socket a service of stack deploy gets where it mounts Docker's. id is empty for a new service.
func (c serviceClient) chooseDockerSocket(ctx context.Context, id string, spec *swarm.ServiceSpec) error {
	if c.cmd == nil || c.cmd.Name() != "deploy" || len(api.DockerMounts(*spec)) == 0 {
		return nil
	}

	var current *swarm.ServiceSpec
	if id != "" {
		found, err := c.ServiceInspect(ctx, id, client.ServiceInspectOptions{})
		if err != nil {
			return err
		}
		current = &found.Service.Spec
	}

	dockerListens := func() *bool {
		remains, _ := clusterapi.New(c.APIClient).DockerRemains(ctx, spec.Labels[api.LabelStack]) // an older daemon cannot tell
		return remains.Listens
	}
	if guess, other := dockersocket.Choose(spec, current, dockerListens); guess != "" {
		fmt.Fprintf(c.stderr, "Note: %s: the label %s=%s changes that\n", guess, api.LabelDockerSocket, other)
	}
	return nil
}
