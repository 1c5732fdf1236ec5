package cluster

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/minictl/minictl/runtime/wait"

	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// rotateClient is what ca rotate needs of the daemon.
type rotateClient interface {
	RotateCA(ctx context.Context, finish bool) error
	Rotation(ctx context.Context) (api.ClusterRotation, error)
}

func newCACommand(c *console.Console) *cobra.Command {
	cmd := &cobra.Command{Use: "ca COMMAND", Short: "Manage the cluster's certificate authority",
		Example: "  minictl cluster ca rotate"}
	cmd.AddCommand(newRotateCommand(c))
	return cmd
}

func newRotateCommand(c *console.Console) *cobra.Command {
	var detach, force bool
	cmd := &cobra.Command{
		Use:   "rotate [OPTIONS]",
		Short: "Replace the certificate authority and every node's certificate",
		Long: "Replace the certificate authority (CA) and every node's certificate. Do this after a manager was lost, compromised or\n" +
			"demoted, because every manager has the CA key.\n\n" +
			"All hosts first trust both CAs, then renew their certificates, then drop the old CA. A host that is offline renews\n" +
			"when it returns. Existing join tokens become invalid, and the gossip key is replaced.",
		Example:               "  minictl cluster ca rotate\n  minictl cluster ca rotate --force",
		Args:                  console.NoArgs,
		ValidArgsFunction:     complete.None,
		DisableFlagsInUseLine: true,
		RunE: withClient(c, func(ctx context.Context, cl *clusterapi.Client, _ []string) error {
			return runRotate(ctx, cl, c, detach, force)
		}),
	}

	cmd.Flags().BoolVarP(&detach, "detach", "d", false, "Return once the rotation has started")
	cmd.Flags().BoolVarP(&force, "force", "f", false, "Complete a rotation in progress without waiting for lagging hosts")
	return cmd
}

// runRotate starts a rotation and reports which hosts it waits for. The rotation continues if the command is
// interrupted.
func runRotate(ctx context.Context, cl rotateClient, c *console.Console, detach, force bool) error {
	if err := cl.RotateCA(ctx, force); err != nil {
		return err
	}

	reported := ""
	for !detach && !force {
		r, err := cl.Rotation(ctx)
		if err != nil {
			return err
		}
		if !r.UnderWay {
			break
		}

		if now := strings.Join(r.Waiting, ", "); now != reported && now != "" {
			fmt.Fprintf(c.Err, "Waiting for %s; to finish without waiting: minictl cluster ca rotate --force\n", now)
			reported = now
		}

		if !wait.Sleep(ctx, 200*time.Millisecond) {
			return ctx.Err()
		}
	}

	if detach && !force {
		fmt.Fprintln(c.Out, "The rotation has begun and continues in the background.")
		fmt.Fprintln(c.Err, "Take a new backup once it is done"+oldBackups)
		return nil
	}

	fmt.Fprintln(c.Out, "The cluster has a new certificate authority. minictl cluster token prints the new join command.")
	fmt.Fprintln(c.Err, "Take a new backup now"+oldBackups)
	return nil
}

const oldBackups = ", with minictl cluster backup FILE: restoring an earlier one would bring the old authority back."
