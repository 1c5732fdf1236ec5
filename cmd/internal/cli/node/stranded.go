package node

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
)

// boundVolumes returns what ties replicas to a host. A witness or an older daemon cannot tell, which fails no command.
func boundVolumes(ctx context.Context, cl *client.Client, node string) []api.BoundVolumes {
	groups, _ := clusterapi.New(cl).NodeVolumes(ctx, node)
	return groups
}

// warnOfDrain names the replicas that cannot leave a drained host by themselves.
func warnOfDrain(w io.Writer, groups []api.BoundVolumes) {
	for _, g := range groups {
		target := "HOST"
		if len(g.Targets) > 0 {
			target = g.Targets[0]
		}

		fmt.Fprintf(w, "Warning: %s cannot run while %s is drained, because the data is there. To move it:\n",
			strings.Join(g.Replicas, ", "), g.Host)
		fmt.Fprintf(w, "  minictl volume move --from %s %s %s\n", g.Host, strings.Join(g.Volumes, " "), target)
	}
}

// warnOfRemoval names the replicas whose data has left the cluster with a host.
func warnOfRemoval(w io.Writer, groups []api.BoundVolumes) {
	for _, g := range groups {
		fmt.Fprintf(w, "Warning: %s cannot run without the data on %s. Join that host again, or restore a backup on another:\n",
			strings.Join(g.Replicas, ", "), g.Host)

		for _, name := range g.Volumes {
			fmt.Fprintf(w, "  minictl volume import %s < %[1]s.tar\n", name)
		}
		for _, replica := range g.Replicas {
			fmt.Fprintf(w, "  minictl service bind %s HOST\n", replica)
		}
	}
}
