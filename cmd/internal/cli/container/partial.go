package container

import (
	"context"
	"slices"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
)

// runningElsewhere counts the containers that other hosts run. Errors count as none: Docker's daemon lacks the route.
func runningElsewhere(ctx context.Context, cl *client.Client) (n int) {
	all, _ := clusterapi.New(cl).Containers(ctx)
	here, err := cl.ContainerList(ctx, client.ContainerListOptions{All: true})
	if err != nil {
		return 0
	}

	for _, ctr := range all {
		local := slices.ContainsFunc(here.Items, func(s container.Summary) bool { return s.ID == ctr.ID })
		if ctr.State == "running" && !ctr.HostDown && !local {
			n++
		}
	}
	return n
}
