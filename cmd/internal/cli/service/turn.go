package service

import (
	"context"
	"slices"

	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// The daemon holds the change of a stack's service until a deploy or an operation has ended. By then the spec that the change is based
// on may be outdated. So minictl's own commands wait before they read it, and say why.

// ServiceInspect waits for another change of the service's stack, if the command is about to change the service.
func (c serviceClient) ServiceInspect(ctx context.Context, ref string, o client.ServiceInspectOptions) (client.ServiceInspectResult, error) {
	found, err := c.APIClient.ServiceInspect(ctx, ref, o)
	name := found.Service.Spec.Labels[api.LabelStack]
	if err != nil || name == "" || !slices.Contains([]string{"update", "scale", "rollback"}, c.cmd.Name()) {
		return found, err
	}

	hasWaited, err := console.AwaitTurn(ctx, c.console.Err, func() (string, error) {
		stack, _ := clusterapi.New(c.APIClient).Stack(ctx, name) // after an error, the change itself says what is wrong
		if stack.Operation == "" && !stack.HasActiveRollout() {
			return "", nil
		}
		return stack.Operation.Describe(name) + " to end", nil
	})
	if err != nil || !hasWaited {
		return found, err
	}
	return c.APIClient.ServiceInspect(ctx, ref, o)
}
