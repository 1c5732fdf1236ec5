package inside

import (
	"os"
	"slices"

	"github.com/spf13/cobra"
)

// programs is where the daemon's program is kept.
const programs = "/var/lib/minictl/programs"

// Commands stand for the daemon's commands among the others: all that one can ask of them goes to the program with the
// daemon, by the same arguments. They are the process's, its own name included.
func Commands(args []string) []*cobra.Command {
	args = slices.Clone(args) // cobra writes into them when it completes
	become := func() error { return Exec(place(args), args, os.Environ()) }
	return []*cobra.Command{
		command("daemon [OPTIONS]", "Run the daemon on this host", become),
		command("witness [OPTIONS]", "Vote in a cluster of other hosts, and run no containers", become),
	}
}

// ServiceCommands stand for docker's commands for services likewise.
func ServiceCommands(args []string) []*cobra.Command {
	args = slices.Clone(args)
	become := func() error { return ExecOnce(programs, args, os.Environ()) }
	node := &cobra.Command{Use: "node COMMAND"}
	node.AddCommand(
		command("ps [OPTIONS] [NODE...]", "List tasks running on one or more nodes, defaults to current node", become),
		command("promote NODE [NODE...]", "Promote one or more nodes to manager in the swarm", become),
		command("demote NODE [NODE...]", "Demote one or more nodes from manager in the swarm", become))
	return []*cobra.Command{
		command("config COMMAND", "Manage configs", become),
		node,
		command("secret COMMAND", "Manage secrets", become),
		command("service COMMAND", "Manage services", become),
		command("stack COMMAND", "Manage stacks", become),
	}
}

func command(use, short string, become func() error) *cobra.Command {
	cmd := &cobra.Command{
		Use:                use,
		Short:              short,
		DisableFlagParsing: true,
		RunE:               func(*cobra.Command, []string) error { return become() },
		ValidArgsFunction: func(*cobra.Command, []string, string) ([]cobra.Completion, cobra.ShellCompDirective) {
			_ = become() // a shell that completes has no place for an error
			return nil, cobra.ShellCompDirectiveError
		},
	}

	cmd.SetHelpFunc(func(*cobra.Command, []string) {
		if err := become(); err != nil {
			cmd.PrintErrln("minictl:", err)
		}
	})
	return cmd
}

// place is programs, or "" when the daemon is asked for something that ends at once: that leaves nothing behind.
func place(args []string) string {
	for _, passing := range []string{"help", "--help", "-h", "--validate", "--cleanup", "--halt", cobra.ShellCompRequestCmd, cobra.ShellCompNoDescRequestCmd} {
		if slices.Contains(args, passing) {
			return ""
		}
	}
	return programs
}
