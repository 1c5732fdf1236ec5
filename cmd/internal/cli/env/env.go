// Package env is minictl env, which edits the variables that the cluster stores for a stack. Package composefile fills them in.
package env

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/compose-spec/compose-go/v2/consts"
	"github.com/docker/go-units"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// NewCommand returns minictl env.
func NewCommand(c *console.Console) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "env COMMAND",
		Short: "Keep a stack's .env in the cluster",
		Long: fmt.Sprintf(`Keep a stack's .env in the cluster, encrypted. Deploys from every machine use it
for ${VARIABLE}, for secrets from the environment, and for env_file: .env. A
stored value wins over an older .env, and another value in the shell is refused.
The next deploy applies a change.

The commands act on the project in the current directory, or on the stack given
with -p. A stack has at most %d variables of %s each, and %s in all.`,
			api.MaxVariables, units.BytesSize(api.MaxVariableValue), units.BytesSize(api.MaxVariablesSize)),
		Example: "  minictl env import .env\n  minictl env set -p staging LOG_LEVEL=debug",
	}

	e := &editor{console: c}
	for _, sub := range []*cobra.Command{e.newSetCommand(), e.newImportCommand(), e.newRemoveCommand(), e.newListCommand(), e.newGetCommand()} {
		sub.Flags().StringVarP(&e.files.Name, "project-name", "p", "", "Name of the stack (default: that of the project in this directory)")
		sub.Flags().StringArrayVarP(&e.files.Files, "file", "f", nil, "Compose files that name the stack")
		_ = sub.RegisterFlagCompletionFunc("project-name", complete.Stacks(c))
		sub.PreRunE = e.connect
		sub.DisableFlagsInUseLine = true
		cmd.AddCommand(sub)
	}
	return cmd
}

// editor is what the subcommands share.
type editor struct {
	console *console.Console
	files   composefile.Options
	cluster *clusterapi.Client
}

func (e *editor) connect(cmd *cobra.Command, _ []string) error {
	e.files.HasEmptyName = cmd.Flags().Changed("project-name") && e.files.Name == ""
	if what := e.files.EmptyName(); what != "" {
		return fmt.Errorf("%s is empty, so nothing was done: name the stack, or leave it out for the project in this directory", what)
	}

	cl, err := e.console.Client()
	if err == nil {
		e.cluster = clusterapi.New(cl)
	}
	return err
}

// stack returns the name of the stack that the command means.
func (e *editor) stack() (string, error) {
	if given := cmp.Or(e.files.Name, os.Getenv(consts.ComposeProjectName)); given != "" {
		return given, nil
	}
	name, err := composefile.StackName(e.files)
	if err != nil {
		return "", fmt.Errorf("%w\nOr name the stack with -p: see minictl stack ls", err)
	}
	return name, nil
}

// apply sends an update, and says what it has changed where.
func (e *editor) apply(ctx context.Context, update api.VariablesUpdate) error {
	stack, err := e.stack()
	if err != nil {
		return err
	}
	result, err := e.cluster.StackVariablesUpdate(ctx, stack, update)
	if err != nil {
		return err
	}

	out := e.console.Out
	if len(result.Signed()) == 0 {
		fmt.Fprintf(out, "Variables of %s on %s: no changes\n", stack, e.console.Cluster())
		return nil
	}
	fmt.Fprintf(out, "Variables of %s on %s:\n  %s\n", stack, e.console.Cluster(), strings.Join(result.Signed(), "\n  "))

	// The name may be a typo, which no deploy would ever show.
	if record, err := e.cluster.Stack(ctx, stack); err == nil && len(record.Releases) == 0 {
		fmt.Fprintf(out, "%s is not deployed yet. Its first deploy applies them:\n", stack)
	} else {
		fmt.Fprintln(out, "Nothing is restarted. The next deploy applies the change:")
	}
	fmt.Fprintln(out, "    minictl deploy -p "+stack)
	return nil
}
