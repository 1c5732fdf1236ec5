package service

import (
	"context"
	"fmt"

	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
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

	if guess, other := dockersocket.Choose(spec, current); guess != "" {
		fmt.Fprintf(c.console.Err, "Note: %s: the label %s=%s changes that\n", guess, api.LabelDockerSocket, other)
	}
	return nil
}
