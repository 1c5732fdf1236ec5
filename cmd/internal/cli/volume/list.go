package volume

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/fvbommel/sortorder"
	"github.com/moby/moby/api/types/volume"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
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
			err := c.List(o, c.Config().VolumesFormat, list)
			if err == nil && !o.Quiet && o.Format == "" {
				fmt.Fprint(c.Err, c.PartialNote(ctx, cl, "volumes", "minictl volume copies", volumesElsewhere))
			}
			return err
		}),
	}

	o.AddFlags(cmd.Flags(), "Only display volume names", `Provide filter values (e.g. "dangling=true")`)
	return cmd
}

// volumesElsewhere counts the named volumes of other hosts. Errors count as none: a worker and Docker's daemon do not know.
func volumesElsewhere(ctx context.Context, cl *client.Client) int {
	all, _ := clusterapi.New(cl).VolumeCopyStatus(ctx)
	all = slices.DeleteFunc(all, func(s api.VolumeCopyStatus) bool { return s.Host == "" })

	here, err := cl.VolumeList(ctx, client.VolumeListOptions{})
	if err != nil {
		return 0
	}

	for _, v := range here.Items {
		i := slices.IndexFunc(all, func(s api.VolumeCopyStatus) bool { return s.Volume == v.Name })
		if _, moved := v.Status[api.VolumeMovedTo]; i >= 0 && !moved {
			all = slices.Delete(all, i, i+1)
		}
	}
	return len(all)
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
	f := formatter.Context{Output: out, Format: formatter.NewVolumeFormat(format, o.Quiet)}
	return formatter.VolumeWrite(console.ForList(f), res.Items)
}
