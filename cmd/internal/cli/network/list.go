package network

import (
	"cmp"
	"context"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/fvbommel/sortorder"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

const defaultTable = "table {{.ID}}\t{{.Name}}\t{{.Driver}}\t{{.Scope}}"

func newListCommand(c *console.Console) *cobra.Command {
	var o console.ListOptions
	cmd := &cobra.Command{
		Use:     "ls [OPTIONS]",
		Aliases: []string{"list"},
		Short:   "List networks",
		Example: `  minictl network ls --filter driver=overlay
  minictl network ls --format '{{.Name}} {{.Scope}}'`,
		Args:                  console.NoArgs,
		ValidArgsFunction:     complete.None,
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, _ []string) error {
			list := func(out io.Writer, format string) error { return runList(ctx, cl, out, format, o) }
			return c.List(o, c.Config().NetworksFormat, list)
		}),
	}

	fs := cmd.Flags()
	fs.BoolVar(&o.NoTrunc, "no-trunc", false, "Do not truncate the output")
	o.AddFlags(fs, "Only display network IDs", `Provide filter values (e.g. "driver=bridge")`)
	return cmd
}

// listClient is what ls needs of the daemon.
type listClient interface {
	NetworkList(ctx context.Context, o client.NetworkListOptions) (client.NetworkListResult, error)
}

// runList sorts by name in natural order (net2 before net10), as docker does.
func runList(ctx context.Context, cl listClient, out io.Writer, format string, o console.ListOptions) error {
	res, err := cl.NetworkList(ctx, client.NetworkListOptions{Filters: o.Filter.Value()})
	if err != nil {
		return err
	}

	slices.SortStableFunc(res.Items, func(a, b network.Summary) int {
		if a.Name == b.Name {
			return cmp.Compare(a.ID, b.ID)
		}
		return sortorder.NaturalCompare(a.Name, b.Name)
	})

	ctxt := formatter.Context{Output: out, Trunc: !o.NoTrunc, Format: listFormat(format, o.Quiet)}
	return console.WriteRows(ctxt, header(), res.Items, func(n network.Summary) *row {
		return &row{trunc: ctxt.Trunc, n: n}
	})
}

func listFormat(format string, quiet bool) formatter.Format {
	switch {
	case quiet && format == formatter.TableFormatKey:
		return formatter.DefaultQuietFormat
	case format == formatter.TableFormatKey:
		return defaultTable
	case format == formatter.RawFormatKey:
		return `network_id: {{.ID}}\nname: {{.Name}}\ndriver: {{.Driver}}\nscope: {{.Scope}}\n`
	}
	return formatter.Format(format)
}

func header() *row {
	return &row{HeaderContext: formatter.HeaderContext{Header: formatter.SubHeaderContext{
		"ID": "NETWORK ID", "Name": "NAME", "Driver": "DRIVER", "Scope": "SCOPE", "IPv4": "IPV4", "IPv6": "IPV6",
		"Internal": "INTERNAL", "Labels": "LABELS", "CreatedAt": "CREATED AT",
	}}}
}

// row is one network as templates see it; the methods are the fields' names.
type row struct {
	formatter.HeaderContext
	trunc bool
	n     network.Summary
}

// MarshalJSON serves --format json.
func (r *row) MarshalJSON() ([]byte, error) { return formatter.MarshalJSON(r) }

// ID is 12 digits unless --no-trunc.
func (r *row) ID() string {
	if r.trunc {
		return formatter.TruncateID(r.n.ID)
	}
	return r.n.ID
}

// Name is the network's name.
func (r *row) Name() string { return r.n.Name }

// Driver is the driver's name.
func (r *row) Driver() string { return r.n.Driver }

// Scope is local, or global for a network that all hosts share.
func (r *row) Scope() string { return r.n.Scope }

// IPv4 reports whether endpoints get IPv4 addresses.
func (r *row) IPv4() string { return strconv.FormatBool(r.n.EnableIPv4) }

// IPv6 reports whether endpoints get IPv6 addresses.
func (r *row) IPv6() string { return strconv.FormatBool(r.n.EnableIPv6) }

// Internal reports whether the network has no external access.
func (r *row) Internal() string { return strconv.FormatBool(r.n.Internal) }

// CreatedAt returns the creation time in Go's default format, as docker does.
func (r *row) CreatedAt() string { return r.n.Created.String() }

// Labels are all labels, sorted.
func (r *row) Labels() string {
	var out []string
	for k, v := range r.n.Labels {
		out = append(out, k+"="+v)
	}
	slices.Sort(out)
	return strings.Join(out, ",")
}

// Label is the value of one label.
func (r *row) Label(name string) string { return r.n.Labels[name] }
