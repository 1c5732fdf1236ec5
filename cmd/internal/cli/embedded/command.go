package embedded

import (
	"os"
	"slices"

	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/embedded/startgc"
)

// Commands returns placeholders for the daemon's commands. Running one, completing it or asking for its help executes
// the embedded binary with args, which include the program name.
func Commands(args []string) []*cobra.Command {
	args = slices.Clone(args) // cobra writes into them when it completes
	exec := func() error { return execDaemon(place(args), args, os.Environ()) }
	return []*cobra.Command{
		command("daemon [OPTIONS]", "Run the daemon on this host", exec),
		command("witness [OPTIONS]", "Run a witness, which votes in a cluster but runs no containers", exec),
	}
}

// ServiceCommands returns placeholders for the service and build commands, which also run in the embedded binary.
func ServiceCommands(args []string) []*cobra.Command {
	args = slices.Clone(args)
	exec := func() error { return execOnce(args, startgc.Delay(os.Environ())) }
	node := &cobra.Command{Use: "node COMMAND"}
	node.AddCommand(command("ps [OPTIONS] [NODE...]", "List tasks running on one or more nodes, defaults to current node", exec))

	// service exec needs nothing of docker's, and is spared the other program's start.
	service := command("service COMMAND", "Manage services", exec)
	if i := slices.Index(args, "service"); i >= 0 && i+1 < len(args) && args[i+1] == "exec" {
		service = &cobra.Command{Use: service.Use, Short: service.Short}
	}

	build := func() *cobra.Command {
		return command("build [OPTIONS] PATH | URL | -", "Build an image from a Dockerfile", exec)
	}
	image := &cobra.Command{Use: "image COMMAND"}
	image.AddCommand(build())

	return []*cobra.Command{
		command("config COMMAND", "Manage configs", exec),
		node,
		command("secret COMMAND", "Manage secrets", exec),
		service,
		command("stack COMMAND", "Manage stacks", exec),
		command("deploy [OPTIONS] [SERVICE...]", "Build and run a compose project on the cluster", exec),
		command("compose [OPTIONS] COMMAND", "Run an application with docker compose's commands, on all hosts", exec),
		command("env COMMAND", "Keep a stack's .env in the cluster", exec),
		command("adopt [OPTIONS] [PROJECT...]", "Move this server's compose projects from Docker to minictl, or back", exec),
		build(),
		command("builder COMMAND", "Manage builds", exec),
		image,
	}
}

func command(use, short string, exec func() error) *cobra.Command {
	cmd := &cobra.Command{
		Use:                use,
		Short:              short,
		DisableFlagParsing: true,
		Annotations:        map[string]string{console.OwnsSignals: ""},
		RunE:               func(*cobra.Command, []string) error { return exec() },
		ValidArgsFunction: func(*cobra.Command, []string, string) ([]cobra.Completion, cobra.ShellCompDirective) {
			_ = exec() // shell completion cannot show an error
			return nil, cobra.ShellCompDirectiveError
		},
	}

	cmd.SetHelpFunc(func(*cobra.Command, []string) {
		if err := exec(); err != nil {
			cmd.PrintErrln("minictl:", err)
		}
	})
	return cmd
}

// place returns the directory to unpack into, or "" for short-lived invocations, which must leave nothing behind.
func place(args []string) string {
	shortLived := []string{
		"help", "--help", "-h", "--validate", "--cleanup", "--halt", "--dry-run", "try",
		cobra.ShellCompRequestCmd, cobra.ShellCompNoDescRequestCmd,
	}
	for _, arg := range shortLived {
		if slices.Contains(args, arg) {
			return ""
		}
	}
	return api.ProgramsDir
}
