package env

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/go-units"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

func (e *editor) newListCommand() *cobra.Command {
	var opts console.ListOptions
	cmd := &cobra.Command{
		Use:               "ls [OPTIONS]",
		Aliases:           []string{"list"},
		Short:             "List the stored variables, without their values",
		Example:           "  minictl env ls -p staging",
		Args:              console.Exactly(0),
		ValidArgsFunction: complete.None,
		RunE:              func(cmd *cobra.Command, _ []string) error { return e.list(cmd.Context(), opts) },
	}
	cmd.Flags().BoolVarP(&opts.Quiet, "quiet", "q", false, "Only display names")
	cmd.Flags().StringVar(&opts.Format, "format", "", console.FormatHelp)
	return cmd
}

// row is a row of env ls. Users' --format templates depend on the names of the fields.
type row struct {
	formatter.HeaderContext `json:"-"`

	Name, Time, Updated, Author string
}

func newRow(v api.Variable) *row {
	age := units.HumanDuration(time.Since(v.Updated)) + " ago"
	return &row{Name: v.Name, Time: v.Updated.Format(time.RFC3339), Updated: age, Author: console.Printable(v.Author)}
}

func (e *editor) list(ctx context.Context, opts console.ListOptions) error {
	stack, err := e.stack()
	if err != nil {
		return err
	}
	stored, err := e.cluster.StackVariables(ctx, stack, false)
	if err != nil {
		return err
	}
	if opts.Quiet {
		opts.Format = "{{.Name}}"
	}
	if opts.Format == "" {
		fmt.Fprintf(e.console.Err, "Variables of %s on %s:\n", stack, e.console.Cluster())
	}

	header := &row{}
	header.Header = formatter.SubHeaderContext{"Name": "NAME", "Time": "TIME", "Updated": "UPDATED", "Author": "AUTHOR"}
	return e.console.List(opts, "", func(out io.Writer, format string) error {
		if format == formatter.TableFormatKey {
			format = "table {{.Name}}\t{{.Updated}}\t{{.Author}}"
		}
		return console.WriteRows(formatter.Context{Output: out, Format: formatter.Format(format)}, header, stored.Variables, newRow)
	})
}

func (e *editor) newGetCommand() *cobra.Command {
	return &cobra.Command{
		Use:               "get [OPTIONS] [KEY]",
		Short:             "Print a stored value, or all variables as a .env file",
		Example:           "  minictl env get DATABASE_URL\n  minictl env get -p staging | minictl env import -p pr-12 -",
		Args:              console.Between(0, 1),
		ValidArgsFunction: complete.None,
		RunE:              func(cmd *cobra.Command, args []string) error { return e.get(cmd.Context(), args) },
	}
}

func (e *editor) get(ctx context.Context, args []string) error {
	stack, err := e.stack()
	if err != nil {
		return err
	}
	stored, err := e.cluster.StackVariables(ctx, stack, true)
	if err != nil {
		return err
	}
	if len(stored.Variables) == 0 {
		return fmt.Errorf("%s on %s has no stored variables: minictl env import stores them", stack, e.console.Cluster())
	}

	if len(args) == 0 {
		for _, variable := range stored.Variables {
			fmt.Fprintln(e.console.Out, composefile.DotEnvLine(variable.Name, variable.Value))
		}
		return nil
	}
	value, exists := stored.Values()[args[0]]
	if !exists {
		return fmt.Errorf("%s has no stored variable %s: see minictl env ls -p %[1]s", stack, args[0])
	}
	_, err = fmt.Fprintln(e.console.Out, value)
	return err
}
