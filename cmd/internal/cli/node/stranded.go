package node

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/xcopies"
)

// boundVolumes returns what ties replicas to a host. A witness cannot tell, which fails no command.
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
		if g.Device != "" || len(g.WithoutVolumes) > 0 { // a move does not take those along
			fmt.Fprintf(w, "  minictl node evacuate %s\n", g.Host)
			continue
		}
		fmt.Fprintf(w, "  minictl volume move --from %s %s %s\n", g.Host, strings.Join(g.Volumes, " "), target)
	}
}

// prepareRemovalWarnings looks up a host's data and copies, while the cluster still knows them. An error only costs a warning.
func prepareRemovalWarnings(ctx context.Context, cl *client.Client, ref string) (warn func(io.Writer)) {
	stranded := boundVolumes(ctx, cl, ref)
	copies, _ := clusterapi.New(cl).VolumeCopyStatus(ctx)
	found, _ := cl.NodeInspect(ctx, ref, client.NodeInspectOptions{})
	return func(w io.Writer) {
		warnOfRemoval(w, stranded)
		xcopies.WarnOfDeparture(w, copies, found.Node.Description.Hostname)
	}
}

// warnOfRemoval names the replicas whose data has left the cluster with a host.
func warnOfRemoval(w io.Writer, groups []api.BoundVolumes) {
	var replicas []string
	for _, g := range groups {
		replicas = append(replicas, g.Replicas...)
	}
	if len(replicas) > 0 {
		fmt.Fprintf(w, "Warning: %s cannot run without the data on %s. Join that host again, or go on without it:\n"+
			"  minictl node evacuate %[2]s\n", strings.Join(replicas, ", "), groups[0].Host)
	}
}
