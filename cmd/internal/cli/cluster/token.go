package cluster

import (
	"context"
	"fmt"
	"io"

	"github.com/moby/moby/api/types/swarm"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// tokenClient is what token needs of the daemon.
type tokenClient interface {
	Token(ctx context.Context, role swarm.NodeRole, rotate bool) (api.ClusterToken, error)
}

type tokenOptions struct {
	role          swarm.NodeRole
	rotate, quiet bool
}

func newTokenCommand(c *console.Console) *cobra.Command {
	var o tokenOptions
	cmd := &cobra.Command{
		Use:                   "token [OPTIONS]",
		Short:                 "Print the command that joins another host to the cluster",
		Example:               "  minictl cluster token\n  minictl cluster token --role worker\n  minictl cluster token --rotate -q",
		Args:                  console.NoArgs,
		ValidArgsFunction:     complete.None,
		DisableFlagsInUseLine: true,
		RunE: withClient(c, func(ctx context.Context, cl *clusterapi.Client, _ []string) error {
			return runToken(ctx, cl, c.Out, o)
		}),
	}

	fs := cmd.Flags()
	fs.StringVar((*string)(&o.role), "role", string(swarm.NodeRoleManager), `Role of the host that joins ("manager", "worker")`)
	fs.BoolVar(&o.rotate, "rotate", false, "Create a new token for the role and revoke the old one")
	fs.BoolVarP(&o.quiet, "quiet", "q", false, "Only display the token")
	return cmd
}

// runToken prints the join command, or only the token.
func runToken(ctx context.Context, cl tokenClient, out io.Writer, o tokenOptions) error {
	if o.role != swarm.NodeRoleManager && o.role != swarm.NodeRoleWorker {
		return fmt.Errorf("invalid --role %q: want manager or worker", o.role)
	}

	t, err := cl.Token(ctx, o.role, o.rotate)
	if err != nil {
		return err
	}
	if o.quiet {
		fmt.Fprintln(out, t.Token)
		return nil
	}

	what := "host"
	if o.role == swarm.NodeRoleWorker {
		what = "worker"
	}

	if o.rotate {
		fmt.Fprint(out, "The former token is refused from now on.\n\n")
	}
	writeJoin(out, what, t.Expires, t.JoinCommand)
	return nil
}
