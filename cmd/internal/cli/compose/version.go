package compose

import (
	"encoding/json"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/cli/console"
)

func (g *global) newVersionCommand() *cobra.Command {
	var format string
	var short bool
	cmd := &cobra.Command{
		Use:               "version [OPTIONS]",
		Short:             "Show the minictl version",
		Example:           "  minictl compose version --short",
		Args:              console.NoArgs,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(*cobra.Command, []string) (err error) {
			switch {
			case short:
				_, err = fmt.Fprintln(g.c.Out, g.c.Version)
			case format == "json":
				err = json.NewEncoder(g.c.Out).Encode(map[string]string{"version": g.c.Version})
			case format == "pretty":
				_, err = fmt.Fprintln(g.c.Out, "minictl compose version", g.c.Version)
			default:
				err = fmt.Errorf("invalid --format %q: use pretty or json", format)
			}
			return err
		},
	}

	cmd.Flags().StringVarP(&format, "format", "f", "pretty", `Format the output ("pretty", "json")`)
	cmd.Flags().BoolVar(&short, "short", false, "Show only the version number")
	return cmd
}
