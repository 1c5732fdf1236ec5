package service

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/runtime/wait"
)

// The daemon holds the change of a stack's service until a deploy or an operation has ended. By then the spec that the change is based
// on may be outdated. So minictl's own commands wait before they read it, and say why.

const turnPollInterval = 100 * time.Millisecond

// ServiceInspect waits for another change of the service's stack, if the command is about to change the service.
func (c serviceClient) ServiceInspect(ctx context.Context, ref string, o client.ServiceInspectOptions) (client.ServiceInspectResult, error) {
	found, err := c.APIClient.ServiceInspect(ctx, ref, o)
	if err != nil || !slices.Contains([]string{"update", "scale", "rollback"}, c.cmd.Name()) {
		return found, err
	}

	name := found.Service.Spec.Labels[api.LabelStack]
	hasWaited := false
	for ; name != ""; hasWaited = true {
		// After an error, the change itself says what is wrong.
		stack, _ := clusterapi.New(c.APIClient).Stack(ctx, name)
		change := string(stack.Operation)
		if stack.Rollout != nil && !stack.Rollout.State.Ended() {
			change = "deploy"
		}
		if change == "" {
			break
		}
		if !hasWaited {
			fmt.Fprintf(c.stderr, "Waiting for the %s of %s to end\n", console.Printable(change), console.Printable(name))
		}
		if !wait.Sleep(ctx, turnPollInterval) {
			return found, ctx.Err()
		}
	}
	if !hasWaited {
		return found, nil
	}
	return c.APIClient.ServiceInspect(ctx, ref, o)
}
