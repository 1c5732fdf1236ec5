package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/docker/go-units"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// newPsCommand returns cluster ps, which lists the containers of all hosts.
func newPsCommand(c *console.Console) *cobra.Command {
	var all bool
	var format string
	var o console.ListOptions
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
				list = slices.DeleteFunc(list, func(ctr api.ClusterContainer) bool {
					return ctr.State != "running" && ctr.State != "paused" && ctr.State != "restarting"
				})
			}
			if format == "json" {
				return writeLines(c.Out, list)
			}
			return c.Table(containerRows(list, time.Now()), o.NoTrunc, "NETWORKS", "IMAGE")
		}),
	}

	cmd.Flags().BoolVarP(&all, "all", "a", false, "Show all containers (default shows just running)")
	cmd.Flags().StringVar(&format, "format", "", "Format output: 'table', or 'json' for one object per line")
	o.AddNoTrunc(cmd.Flags())
	return cmd
}

func writeLines(out io.Writer, list []api.ClusterContainer) error {
	enc := json.NewEncoder(out)
	enc.SetEscapeHTML(false)
	for _, ctr := range list {
		if err := enc.Encode(ctr); err != nil {
			return err
		}
	}
	return nil
}

func containerRows(list []api.ClusterContainer, now time.Time) [][]string {
	rows := [][]string{{"NAME", "HOST", "STATUS", "IMAGE", "PORTS", "NETWORKS"}}
	for _, ctr := range list {
		ports, networks := strings.Join(ctr.Ports, ", "), strings.Join(ctr.Networks, ", ")
		rows = append(rows, []string{ctr.Name, ctr.Host, state(ctr, now), ctr.Image, ports, networks})
	}
	return rows
}

// state formats a container's state as docker ps does.
func state(ctr api.ClusterContainer, now time.Time) string {
	since := ""
	if !ctr.Since.IsZero() {
		since = " " + units.HumanDuration(max(0, now.Sub(ctr.Since)))
	}

	switch {
	case ctr.HostDown:
		return "Down with " + ctr.Host
	case ctr.State == "running" && ctr.Health != "":
		return "Up" + since + " (" + ctr.Health + ")"
	case ctr.State == "running":
		return "Up" + since
	case ctr.State == "exited":
		if since != "" {
			since += " ago"
		}
		return fmt.Sprintf("Exited (%d)%s", ctr.ExitCode, since)
	}
	return strings.ToUpper(ctr.State[:min(1, len(ctr.State))]) + ctr.State[min(1, len(ctr.State)):]
}
