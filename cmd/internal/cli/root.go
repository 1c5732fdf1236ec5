// Package cli is the command line: minictl and all its commands, as a client of the daemon's API.
package cli

import (
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/minictl/minictl/cmd/internal/cli/alert"
	"github.com/minictl/minictl/cmd/internal/cli/backup"
	"github.com/minictl/minictl/cmd/internal/cli/cluster"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/container"
	"github.com/minictl/minictl/cmd/internal/cli/contexts"
	"github.com/minictl/minictl/cmd/internal/cli/dashboard"
	"github.com/minictl/minictl/cmd/internal/cli/doctor"
	"github.com/minictl/minictl/cmd/internal/cli/image"
	"github.com/minictl/minictl/cmd/internal/cli/licenses"
	"github.com/minictl/minictl/cmd/internal/cli/network"
	"github.com/minictl/minictl/cmd/internal/cli/node"
	"github.com/minictl/minictl/cmd/internal/cli/registry"
	"github.com/minictl/minictl/cmd/internal/cli/route"
	"github.com/minictl/minictl/cmd/internal/cli/setup"
	"github.com/minictl/minictl/cmd/internal/cli/system"
	"github.com/minictl/minictl/cmd/internal/cli/volume"
)

// Streams holds the standard streams and the parts of the CLI that depend on the binary.
type Streams struct {
	In       io.ReadCloser
	Out, Err io.Writer
	// Version appears in minictl version and the User-Agent header. It defaults to "dev".
	Version string
	// Services returns the deploy, service, stack, secret and config commands, and a node command to merge with ours. Package
	// service has the real commands, and package embedded has placeholders.
	Services func(*console.Console) []*cobra.Command
}

// The groups of the help, in its order.
const (
	groupApps  = "apps"
	groupMain  = "main"
	groupNouns = "nouns"
	groupRest  = "rest"
)

// New builds the command tree and adds the server-side commands in daemon. It reads no files and opens no connections.
func New(s Streams, daemon ...*cobra.Command) *cobra.Command {
	return newRoot(newConsole(s), s.Services, daemon...)
}

func newConsole(s Streams) *console.Console {
	c := console.New(s.In, s.Out, s.Err)
	if c.Version = s.Version; c.Version == "" {
		c.Version = "dev"
	}
	return c
}

// newRoot builds the tree. It silences cobra's error output, because Main prints errors.
func newRoot(c *console.Console, services func(*console.Console) []*cobra.Command, daemon ...*cobra.Command) *cobra.Command {
	root := &cobra.Command{
		Use:   "minictl [OPTIONS] COMMAND",
		Short: "Containers on several hosts that reach each other by name",
		Example: `  minictl node add ssh://root@203.0.113.7   # set up a server as a new cluster
  minictl node add ssh://root@203.0.113.8   # add another server
  minictl deploy                            # run this directory's compose file
  minictl compose logs -f                   # follow its logs on all hosts
  minictl cluster status                    # see problems and their fixes
  minictl run -d -p 8080:80 nginx           # docker's commands work too`,
		Version:           c.Version,
		SilenceErrors:     true,
		SilenceUsage:      true,
		TraverseChildren:  true,
		CompletionOptions: cobra.CompletionOptions{DisableDefaultCmd: true},
	}

	root.SetIn(c.In)
	root.SetOut(c.Out)
	root.SetErr(c.Err)
	root.SetVersionTemplate("minictl version {{.Version}}\n")
	root.SetFlagErrorFunc(flagError)
	_, width := c.Out.GetTtySize()
	root.SetUsageTemplate(usage(width))
	root.SetHelpCommandGroupID(groupRest)
	c.Daemon.AddFlags(root.Flags())
	root.Flags().BoolVarP(&c.Debug, "debug", "D", os.Getenv("MINICTL_DEBUG") != "", "Print the requests to the daemon")

	root.AddGroup(&cobra.Group{ID: groupApps, Title: "Hosts and Applications:"},
		&cobra.Group{ID: groupMain, Title: "Common Commands:"},
		&cobra.Group{ID: groupNouns, Title: "Management Commands:"},
		&cobra.Group{ID: groupRest, Title: "Commands:"})

	addGroup(root, groupApps, cluster.NewCommand(c), node.NewCommand(c))
	addGroup(root, groupNouns, network.NewCommand(c), route.NewCommand(c), alert.NewCommand(c), backup.NewCommand(c),
		volume.NewCommand(c), container.NewCommand(c), image.NewCommand(c), system.NewCommand(c), contexts.NewCommand(c))
	addServices(root, setup.Commands(c))
	_ = root.RegisterFlagCompletionFunc("context", contexts.Complete())
	top := slices.Concat(container.Commands(c), image.Commands(c), registry.Commands(c))
	for _, cmd := range append(top, system.Commands(c, c.Version)...) {
		addGroup(root, groupOf(cmd.Name(), groupRest), cmd)
	}

	addGroup(root, groupMain, doctor.NewCommand(c), dashboard.NewCommand(c))
	addGroup(root, groupRest, newCompletionCommand(c), newDNSCommand(c), licenses.NewCommand(c))
	if services != nil {
		addServices(root, services(c))
		addServiceExec(root, c)
	}

	inheritRootFlags(root)
	setUpNode(root, c)
	setUpFailover(root, c)
	setUpHandover(root, c)
	addGroup(root, groupRest, daemon...)
	refuseUnknown(root)
	return root
}

// inheritRootFlags lets the root's flags follow a subcommand too, hidden from its help. Only the long names work there,
// because shorthands would collide (run -c, history -H).
func inheritRootFlags(root *cobra.Command) {
	root.Flags().VisitAll(func(f *pflag.Flag) {
		long := *f
		long.Shorthand, long.Hidden = "", true
		for _, cmd := range root.Commands() {
			cmd.PersistentFlags().AddFlag(&long)
		}
	})
}

func addGroup(root *cobra.Command, group string, cmds ...*cobra.Command) {
	for _, cmd := range cmds {
		cmd.GroupID = group
		root.AddCommand(cmd)
	}
}

// addServices adds the service commands. If root already has one of them, their subcommands are merged.
func addServices(root *cobra.Command, cmds []*cobra.Command) {
	for _, cmd := range cmds {
		i := slices.IndexFunc(root.Commands(), func(there *cobra.Command) bool { return there.Name() == cmd.Name() })
		if i < 0 {
			addGroup(root, groupOf(cmd.Name(), groupNouns), cmd)
			continue
		}
		noun, more := root.Commands()[i], cmd.Commands()
		cmd.RemoveCommand(more...)
		noun.AddCommand(more...)
	}
}

// addServiceExec adds service exec, unless service is a placeholder that leaves its arguments to another program.
func addServiceExec(root *cobra.Command, c *console.Console) {
	for _, cmd := range root.Commands() {
		if cmd.Name() == "service" && !cmd.DisableFlagParsing {
			cmd.AddCommand(container.NewServiceExecCommand(c))
		}
	}
}

// setUpNode completes --node, and refuses it for the commands that concern this machine whatever the daemon is.
func setUpNode(root *cobra.Command, c *console.Console) {
	_ = root.RegisterFlagCompletionFunc("node", complete.NodeFlag(c))

	for _, cmd := range root.Commands() {
		_ = cmd.RegisterFlagCompletionFunc("node", complete.NodeFlag(c)) // they share one inherited flag, so the first suffices

		if !slices.Contains([]string{"completion", "context", "dns", "licenses", "login", "logout"}, cmd.Name()) {
			continue
		}
		cmd.PersistentPreRunE = func(*cobra.Command, []string) error {
			if c.Daemon.Node == "" {
				return nil
			}
			return console.Exit(exitUsage, fmt.Errorf("%s concerns only the machine that it is typed on: leave out --node", cmd.Name()))
		}
	}
}

// groupOf returns a command's help group. Everyday commands come first.
func groupOf(name, otherwise string) string {
	switch name {
	case "deploy", "compose", "env", "adopt":
		return groupApps
	case "run", "exec", "ps", "logs", "build", "pull", "images", "version", "info":
		return groupMain
	}
	return otherwise
}
