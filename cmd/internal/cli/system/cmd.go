// Package system has the commands about the daemon as a whole: version, info, events, and inspect of any object.
package system

import (
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// Commands returns the top-level commands.
func Commands(c *console.Console, version string) []*cobra.Command {
	return []*cobra.Command{newVersionCommand(c, version), newInfoCommand(c), newEventsCommand(c), newInspectCommand(c)}
}

// NewCommand returns the minictl system command.
func NewCommand(c *console.Console) *cobra.Command {
	cmd := &cobra.Command{Use: "system COMMAND", Short: "Show the daemon's state, and remove unused data", Example: "  minictl system info"}
	cmd.AddCommand(newInfoCommand(c), newEventsCommand(c), newDfCommand(c), newPruneCommand(c), newDialStdioCommand(c))
	return cmd
}
