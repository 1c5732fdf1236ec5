package console

import (
	"errors"
	"fmt"
	"slices"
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

// EachError calls do for every name, as docker does for commands that take several objects. It prints each name that
// succeeded and each error, and returns an error that lists the failed names.
func (c *Console) EachError(names []string, what string, do func(name string) error) error {
	var failed []string
	for i, n := range names {
		err := do(n)
		if errors.As(err, &quiet{}) {
			continue
		}
		if err != nil && len(names) == 1 {
			return Exit(1, err) // no summary is needed
		}
		if err != nil {
			fmt.Fprintln(c.Err, c.ExplainOne(err, names, i))
			failed = append(failed, n)
			continue
		}
		fmt.Fprintln(c.Out, n)
	}

	if len(failed) == 0 {
		return nil
	}
	return Exit(1, fmt.Errorf("failed to %s: %s", what, strings.Join(failed, ", ")))
}

// ExplainOne is Explain for the failure of one among several names. No other request may have failed since.
func (c *Console) ExplainOne(err error, names []string, i int) string {
	return c.explain(err, slices.Concat(names[:i], names[i+1:]))
}

// quiet is an error that EachError neither prints nor counts.
type quiet struct{ error }

// Quiet marks err as harmless, as with --force. EachError then prints neither the name nor the error.
func Quiet(err error) error { return quiet{err} }
