package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/docker/cli/cli/command/formatter/tabwriter"
	"github.com/docker/go-units"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// newPsCommand lists what docker's ps cannot: containers of all hosts.
func newPsCommand(c *console.Console) *cobra.Command {
	var all bool
	var format string
	cmd := &cobra.Command{
		Use:                   "ps [OPTIONS]",
		Short:                 "List the containers of all hosts",
		Example:               "  minictl cluster ps\n  minictl cluster ps -a --format json",
		Args:                  console.NoArgs,
		ValidArgsFunction:     complete.None,
		DisableFlagsInUseLine: true,
		RunE: withClient(c, func(ctx context.Context, cl *clusterapi.Client, _ []string) error {
			if format != "" && format != "table" && format != "json" {
				return fmt.Errorf("invalid --format %q: want table or json", format)
			}

			list, err := cl.Containers(ctx)
			if err != nil {
				return err
			}

			if !all {
				list = slices.DeleteFunc(list, func(b api.ClusterContainer) bool {
					return b.State != "running" && b.State != "paused" && b.State != "restarting"
				})
			}
			if format == "json" {
				return writeLines(c.Out, list)
			}
			return c.Table(func(out io.Writer) error { return writeContainers(out, list, time.Now()) }, "NETWORKS", "IMAGE")
		}),
	}

	cmd.Flags().BoolVarP(&all, "all", "a", false, "Show all containers (default shows just running)")
	cmd.Flags().StringVar(&format, "format", "", "Format output: 'table', or 'json' for an object a line")
	return cmd
}

func writeLines(out io.Writer, list []api.ClusterContainer) error {
	enc := json.NewEncoder(out)
	enc.SetEscapeHTML(false)
	for _, b := range list {
		if err := enc.Encode(b); err != nil {
			return err
		}
	}
	return nil
}

func writeContainers(out io.Writer, list []api.ClusterContainer, now time.Time) error {
	w := tabwriter.NewWriter(out, 10, 1, 3, ' ', 0)
	fmt.Fprintln(w, "NAME\tHOST\tSTATUS\tIMAGE\tPORTS\tNETWORKS")
	for _, b := range list {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\n", b.Name, b.Host, state(b, now), b.Image, strings.Join(b.Ports, ", "), strings.Join(b.Networks, ", "))
	}
	return w.Flush()
}

// state is a container's state as docker's ps words it.
func state(b api.ClusterContainer, now time.Time) string {
	since := ""
	if !b.Since.IsZero() {
		since = " " + units.HumanDuration(max(0, now.Sub(b.Since)))
	}

	switch {
	case b.HostDown:
		return "Down with " + b.Host
	case b.State == "running" && b.Health != "":
		return "Up" + since + " (" + b.Health + ")"
	case b.State == "running":
		return "Up" + since
	case b.State == "exited":
		if since != "" {
			since += " ago"
		}
		return fmt.Sprintf("Exited (%d)%s", b.ExitCode, since)
	}
	return strings.ToUpper(b.State[:min(1, len(b.State))]) + b.State[min(1, len(b.State)):]
}
