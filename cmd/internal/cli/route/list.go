package route

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

const columns = "\t{{.Service}}\t{{.Target}}\t{{.Replicas}}\t{{.Certificate}}\t{{.Hosts}}"

func newListCommand(c *console.Console) *cobra.Command {
	var o console.ListOptions
	cmd := &cobra.Command{
		Use:     "ls [OPTIONS]",
		Aliases: []string{"list"},
		Short:   "List routes with their replicas, certificates and hosts",
		Example: `  minictl route ls
  minictl route ls --filter stack=shop --format '{{.URL}} {{.Expires}} {{.Error}}'`,
		Args:                  console.NoArgs,
		ValidArgsFunction:     complete.None,
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, _ []string) error {
			all, err := clusterapi.New(cl).Routes(ctx, o.Filter.Value())
			if err != nil {
				return err
			}
			return write(c, o, "NAME", all)
		}),
	}

	o.AddFlags(cmd.Flags(), "Only display names", `Provide filter values ("name=TEXT", "service=NAME", "stack=NAME")`)
	o.AddNoTrunc(cmd.Flags())
	return cmd
}

// Show prints the routes of some services below other output. If they have none, it asks nothing.
func Show(ctx context.Context, c *console.Console, cl clusterapi.Dialer, services []swarm.ServiceSpec) error {
	f := filterOf(services)
	if len(f) == 0 {
		return nil
	}

	all, err := clusterapi.New(cl).Routes(ctx, f)
	if err != nil {
		return fmt.Errorf("list the routes: %w", err)
	}

	fmt.Fprintln(c.Out)
	return write(c, console.ListOptions{}, "ROUTE", all)
}

// filterOf returns the filter for the routes of some services. It is empty if they have none.
func filterOf(services []swarm.ServiceSpec) client.Filters {
	f := client.Filters{}
	for _, spec := range services {
		if spec.Labels[api.LabelRoutes] != "" {
			f.Add("service", spec.Name)
		}
	}
	return f
}

// write prints a list whose first column has a heading. What is wrong follows the default table, where it has room.
func write(c *console.Console, o console.ListOptions, heading string, all []api.RouteStatus) error {
	header := &row{HeaderContext: formatter.HeaderContext{Header: formatter.SubHeaderContext{
		"Name": heading, "URL": "URL", "Route": "ROUTE", "Service": "SERVICE", "Stack": "STACK", "Target": "TARGET", "Replicas": "REPLICAS",
		"Certificate": "CERTIFICATE", "Issuer": "ISSUER", "Serial": "SERIAL", "Expires": "EXPIRES", "Error": "ERROR",
		"Hosts": "HOSTS", "Silent": "SILENT", "Options": "OPTIONS", "Auth": "AUTH", "Allow": "ALLOW",
	}}}

	now := time.Now()
	plain := o.Format == "" || o.Format == formatter.TableFormatKey
	err := c.List(o, "", func(out io.Writer, format string) error {
		if plain && o.Quiet {
			format = "{{.Name}}"
		} else if plain {
			format = "table {{.Name}}" + columns
			if slices.ContainsFunc(all, func(r api.RouteStatus) bool { return len(r.Texts()) > 0 || r.Access.IsRestricted() }) {
				format += "\t{{.Options}}"
			}
		}

		f := formatter.Context{Output: out, Format: formatter.Format(format)}
		return console.WriteRows(f, header, all, func(r api.RouteStatus) *row { return &row{r: r, now: now} })
	}, "TARGET")

	if notes := troubles(all, now); err == nil && plain && !o.Quiet && len(notes) > 0 {
		fmt.Fprintln(c.Out)
		for _, note := range notes {
			c.Say(note)
		}
	}
	return err
}
