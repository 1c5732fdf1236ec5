package image

import (
	"context"
	"io"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

type listOptions struct {
	console.ListOptions
	all, digests bool
	reference    string
}

func newListCommand(c *console.Console) *cobra.Command {
	var o listOptions
	cmd := &cobra.Command{
		Use:                   "ls [OPTIONS] [REPOSITORY[:TAG]]",
		Short:                 "List images",
		Example:               "  minictl images\n  minictl images --format '{{.Repository}}:{{.Tag}}'",
		Args:                  console.Between(0, 1),
		ValidArgsFunction:     complete.First(1, complete.Images(c)),
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, args []string) error {
			if len(args) > 0 {
				o.reference = args[0]
			}
			list := func(out io.Writer, format string) error { return runList(ctx, cl, out, format, o) }
			return c.List(o.ListOptions, c.Config().ImagesFormat, list, "CREATED")
		}),
	}

	fs := cmd.Flags()
	fs.BoolVarP(&o.all, "all", "a", false, "Show all images (default hides intermediate images)")
	fs.BoolVar(&o.digests, "digests", false, "Show digests")
	fs.BoolVar(&o.NoTrunc, "no-trunc", false, "Don't truncate output")
	o.AddFlags(fs, "Only show image IDs", "Filter output based on conditions provided")
	return cmd
}

// listClient is what ls needs of the daemon.
type listClient interface {
	ImageList(ctx context.Context, o client.ImageListOptions) (client.ImageListResult, error)
}

func runList(ctx context.Context, cl listClient, out io.Writer, format string, o listOptions) error {
	filters := o.Filter.Value()
	if o.reference != "" {
		filters.Add("reference", o.reference)
	}

	res, err := cl.ImageList(ctx, client.ImageListOptions{All: o.all, Filters: filters})
	if err != nil {
		return err
	}

	f := formatter.Context{Output: out, Trunc: !o.NoTrunc, Format: formatter.NewImageFormat(format, o.Quiet, o.digests)}
	return formatter.ImageWrite(formatter.ImageContext{Context: console.ForList(f), Digest: o.digests}, res.Items)
}
