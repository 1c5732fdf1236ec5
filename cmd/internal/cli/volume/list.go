package volume

import (
	"context"
	"io"
	"slices"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/fvbommel/sortorder"
	"github.com/moby/moby/api/types/volume"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

func newListCommand(c *console.Console) *cobra.Command {
	var o console.ListOptions
	cmd := &cobra.Command{
		Use:     "ls [OPTIONS]",
		Aliases: []string{"list"},
		Short:   "List volumes",
		Example: `  minictl volume ls --filter dangling=true
  minictl volume ls --format '{{.Name}} {{.Mountpoint}}'`,
		Args:                  console.NoArgs,
		ValidArgsFunction:     complete.None,
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, _ []string) error {
			list := func(out io.Writer, format string) error { return runList(ctx, cl, out, format, o) }
			return c.List(o, c.Config().VolumesFormat, list)
		}),
	}

	o.AddFlags(cmd.Flags(), "Only display volume names", `Provide filter values (e.g. "dangling=true")`)
	return cmd
}

// listClient is what ls needs of the daemon.
type listClient interface {
	VolumeList(ctx context.Context, o client.VolumeListOptions) (client.VolumeListResult, error)
}

// runList sorts by name in natural order (data2 before data10) and leaves the layout to docker's own formatter.
func runList(ctx context.Context, cl listClient, out io.Writer, format string, o console.ListOptions) error {
	res, err := cl.VolumeList(ctx, client.VolumeListOptions{Filters: o.Filter.Value()})
	if err != nil {
		return err
	}
	slices.SortFunc(res.Items, func(a, b volume.Volume) int { return sortorder.NaturalCompare(a.Name, b.Name) })
	return formatter.VolumeWrite(formatter.Context{Output: out, Format: formatter.NewVolumeFormat(format, o.Quiet)}, res.Items)
}
