package cli

import (
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// clusterCommands, with their subcommands, do the same on every manager. A command that is not listed counts as being about the host
// that it is sent to, so a context never sends it to another.
var clusterCommands = []string{
	"alert", "backup", "compose", "config", "dashboard", "deploy", "doctor", "env", "node", "route", "secret", "service", "stack",
	"cluster accept", "cluster backup", "cluster ca", "cluster ps", "cluster stats", "cluster status", "cluster token",
	"cluster update", "cluster upgrade",
	"volume copies", "volume copy", "volume move", "volume reflinks", "volume restore",
}

// setUpFailover makes each command tell the connection, before it runs, whether any manager will do.
func setUpFailover(root *cobra.Command, c *console.Console) {
	for _, top := range root.Commands() {
		next := top.PersistentPreRunE // cobra runs only the nearest of these hooks
		top.PersistentPreRunE = func(cmd *cobra.Command, args []string) error {
			path := strings.TrimPrefix(cmd.CommandPath(), root.Name()+" ")
			flags := map[string]string{}
			cmd.Flags().Visit(func(f *pflag.Flag) { flags[f.Name] = f.Value.String() })
			c.Daemon.AnyManager = suitsAnyManager(path, args, flags, c.Daemon.Node)
			if next == nil {
				return nil
			}
			return next(cmd, args)
		}
	}
}

// suitsAnyManager reports whether a command's effect is the same whichever manager gets it. node is the value of --node.
func suitsAnyManager(path string, args []string, flags map[string]string, node string) bool {
	if node != "" {
		return node != "self"
	}

	namesSelf := slices.Contains(args, "self") || slices.Contains(slices.Collect(maps.Values(flags)), "self")
	impliesSelf := path == "node ps" && len(args) == 0 ||
		path == "doctor" && flags["host"] != "" ||
		path == "backup init" // a repository may be a directory of that host
	isListed := slices.ContainsFunc(clusterCommands, func(listed string) bool { return strings.HasPrefix(path+" ", listed+" ") })
	exportsCopy := path == "volume export" && flags["copy"] == "true"
	return (isListed || exportsCopy) && !namesSelf && !impliesSelf
}
