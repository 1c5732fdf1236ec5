package console

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/pkg/plural"
)

// NoArgs refuses any argument.
func NoArgs(cmd *cobra.Command, args []string) error { return Between(0, 0)(cmd, args) }

// Exactly requires n arguments.
func Exactly(n int) cobra.PositionalArgs { return Between(n, n) }

// AtLeast requires n or more arguments.
func AtLeast(n int) cobra.PositionalArgs { return Between(n, -1) }

// Between requires low to high arguments; a high of -1 is unlimited. Its one-line error includes the usage.
func Between(low, high int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) >= low && (high < 0 || len(args) <= high) {
			return nil
		}
		return fmt.Errorf("%s needs %s, got %d: usage: %s; see '%s --help'",
			Name(cmd), wanted(low, high), len(args), cmd.UseLine(), cmd.CommandPath())
	}
}

// Name returns the command's path without the program name, which already prefixes every error.
func Name(cmd *cobra.Command) string {
	return strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")
}

// TakesArguments is the annotation of a command that has subcommands, and also does something itself.
const TakesArguments = "takes-arguments"

// IsGroup reports whether cmd only leads to other commands.
func IsGroup(cmd *cobra.Command) bool {
	_, itself := cmd.Annotations[TakesArguments]
	return cmd.HasSubCommands() && !itself
}

func wanted(low, high int) string {
	switch {
	case high == 0:
		return "no arguments"
	case low == high:
		return "exactly " + plural.Count(low, "argument")
	case high < 0:
		return "at least " + plural.Count(low, "argument")
	}
	return fmt.Sprintf("%d to %d arguments", low, high)
}
