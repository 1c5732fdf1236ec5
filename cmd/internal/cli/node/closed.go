package node

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
)

// onClosedNetworks says, by host, which containers lose a network if that host becomes a worker. What cannot be found out fails
// no command.
func onClosedNetworks(ctx context.Context, cl *client.Client) map[string][]string {
	networks, _ := cl.NetworkList(ctx, client.NetworkListOptions{})
	closed := slices.DeleteFunc(networks.Items, func(n network.Summary) bool { return !api.ClosedToWorkers(n.Driver, n.Labels) })
	if len(closed) == 0 {
		return nil
	}

	tasks, err := cl.TaskList(ctx, client.TaskListOptions{})
	if err != nil {
		return nil
	}

	out := map[string][]string{}
	containers, _ := clusterapi.New(cl).Containers(ctx)
	for _, c := range containers {
		isTask := slices.ContainsFunc(tasks.Items, func(t swarm.Task) bool {
			status := t.Status.ContainerStatus // tells the container of a task with container_name
			return strings.HasSuffix(c.Name, "."+t.ID) || status != nil && status.ContainerID == c.ID
		})
		for _, n := range closed {
			if c.State == "running" && !isTask && slices.Contains(c.Networks, n.Name) {
				out[c.Host] = append(out[c.Host], fmt.Sprintf("%s on %s keeps running, but is cut off from the other hosts on %s, "+
					"which is closed to workers", c.Name, c.Host, n.Name))
			}
		}
	}
	return out
}
