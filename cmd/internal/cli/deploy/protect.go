package deploy

import (
	"context"
	"fmt"

	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// NewProtectCommands returns minictl stack protect and minictl stack unprotect.
func NewProtectCommands(c *console.Console) []*cobra.Command {
	protect := newProtectionCommand(c, "protect", true, "%s on %s is protected. Removing it, a part of it or its data needs its name.\n")
	protect.Short = "Refuse the removal of a stack, its parts and its data"
	protect.Long = `Refuse the removal of a stack, its parts and its data, until the user gives the
stack's name with --confirm. --yes does not confirm.

That covers its services, routes, secrets, configs, stored variables, volumes
and their copies, also after compose down. It guards against mistakes, not
against people. Automatic rollbacks are never held up.`

	unprotect := newProtectionCommand(c, "unprotect", false, "%s on %s is not protected.\n")
	unprotect.Short = "End a stack's protection"
	return []*cobra.Command{protect, unprotect}
}

func newProtectionCommand(c *console.Console, verb string, protected bool, resultFormat string) *cobra.Command {
	return &cobra.Command{
		Use:                   verb + " [STACK]",
		Example:               "  minictl stack " + verb + " shop",
		Args:                  console.Between(0, 1),
		ValidArgsFunction:     complete.Each(complete.Stacks(c)),
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, args []string) error {
			name, err := stackNamedBy(args)
			if err != nil {
				return err
			}
			if err := clusterapi.New(cl).StackProtect(ctx, name, protected); err != nil {
				return err
			}
			fmt.Fprintf(c.Out, resultFormat, name, c.Cluster())
			return nil
		}),
	}
}
