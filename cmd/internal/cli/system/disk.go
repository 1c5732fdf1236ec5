package system

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/cli/opts"
	"github.com/docker/go-units"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/container"
	"github.com/minictl/minictl/cmd/internal/cli/image"
)

func newDfCommand(c *console.Console) *cobra.Command {
	var (
		verbose bool
		format  string
	)

	cmd := &cobra.Command{
		Use:                   "df [OPTIONS]",
		Short:                 "Show disk usage",
		Example:               "  minictl system df -v",
		Args:                  console.NoArgs,
		ValidArgsFunction:     complete.None,
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, _ []string) error {
			var more otherUsage
			var requests sync.WaitGroup
			if format == "" || format == formatter.TableFormatKey { // scripts that choose a format get Docker's four rows
				// Docker's daemon measures neither.
				requests.Go(func() { more.logs, _ = clusterapi.New(cl).LogUsage(ctx) })
				requests.Go(func() { more.data, _ = clusterapi.New(cl).DataUsage(ctx) })
			}

			var header http.Header
			usage, err := cl.DiskUsage(console.KeepHeader(ctx, &header), client.DiskUsageOptions{Verbose: verbose})
			requests.Wait()
			if err == nil {
				err = writeDf(c.Out, usage, more, format, verbose)
			}
			if why := header.Get(api.HeaderBuilderError); why != "" {
				c.Warn([]string{"the build cache is not counted: " + why})
			}
			return err
		}),
	}
	cmd.Flags().BoolVarP(&verbose, "verbose", "v", false, "Show detailed information on space usage")
	cmd.Flags().StringVar(&format, "format", "", console.FormatHelp)
	return cmd
}

// writeDf prints Docker's tables, and what else the daemon has measured.
func writeDf(out io.Writer, du client.DiskUsageResult, more otherUsage, format string, verbose bool) error {
	if du.Images.ActiveCount == 0 { // moby's client omits shared layers, but with no image in use they are reclaimable too
		du.Images.Reclaimable = du.Images.TotalSize
	}

	if format == "" {
		format = formatter.TableFormatKey
	}

	dc := formatter.DiskUsageContext{
		Context: formatter.Context{Output: out, Format: formatter.NewDiskUsageFormat(format, verbose)}, Verbose: verbose,
		ImageDiskUsage: du.Images, ContainerDiskUsage: du.Containers, VolumeDiskUsage: du.Volumes, BuildCacheDiskUsage: du.BuildCache,
	}
	switch {
	case more.logs == nil:
		return dc.Write()
	case verbose:
		return writeVerboseUsage(dc, more)
	}
	return writeSummary(dc, more)
}

type pruneOptions struct {
	all, force, volumes bool
	filter              opts.FilterOpt
}

func newPruneCommand(c *console.Console) *cobra.Command {
	o := pruneOptions{filter: opts.NewFilterOpt()}
	cmd := &cobra.Command{
		Use:                   "prune [OPTIONS]",
		Short:                 "Remove unused data",
		Example:               "  minictl system prune -af",
		Args:                  console.NoArgs,
		ValidArgsFunction:     complete.None,
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, _ []string) error {
			if ok, err := c.Confirm(ctx, o.force, o.warning()); !ok {
				return err
			}
			return runPrune(ctx, cl, c.Out, o)
		}),
	}

	fs := cmd.Flags()
	console.AddForceFlag(fs, &o.force)
	fs.BoolVarP(&o.all, "all", "a", false, "Remove all unused images not just dangling ones")
	fs.BoolVar(&o.volumes, "volumes", false, "Prune anonymous volumes")
	fs.Var(&o.filter, "filter", `Provide filter values (e.g. "label=<key>=<value>")`)
	return cmd
}

// warning lists what will be removed.
func (o *pruneOptions) warning() string {
	lines := []string{"WARNING! This will remove:", "  - all stopped containers", "  - all networks not used by at least one container"}
	if o.volumes {
		lines = append(lines, "  - all anonymous volumes not used by at least one container")
	}
	images := "  - all dangling images"
	if o.all {
		images = "  - all images without at least one container associated to them"
	}
	return strings.Join(append(lines, images, "  - unused build cache"), "\n") + "\n"
}

// runPrune prunes in docker's order, users before what they use. It continues after errors, so that images are pruned
// even if overlay networks cannot be for lack of a leader.
func runPrune(ctx context.Context, cl *client.Client, out io.Writer, o pruneOptions) error {
	f := o.filter.Value()
	freed, failed := container.Prune(ctx, cl, out, f)
	nets, err := cl.NetworkPrune(ctx, client.NetworkPruneOptions{Filters: f})
	failed = errors.Join(failed, err)
	list(out, "Deleted Networks:", nets.Report.NetworksDeleted)
	if o.volumes {
		vols, err := cl.VolumePrune(ctx, client.VolumePruneOptions{Filters: f})
		failed = errors.Join(failed, err)
		list(out, "Deleted Volumes:", vols.Report.VolumesDeleted)
		freed += vols.Report.SpaceReclaimed
	}
	more, err := image.Prune(ctx, cl, out, f, o.all)
	failed = errors.Join(failed, err)
	cache, err := image.PruneBuildCache(ctx, cl, out, client.BuildCachePruneOptions{All: o.all, Filters: f})
	fmt.Fprintln(out, "Total reclaimed space:", units.HumanSize(float64(freed+more+cache)))
	return errors.Join(failed, err)
}

func list(out io.Writer, head string, names []string) {
	if len(names) > 0 {
		fmt.Fprintf(out, "%s\n%s\n\n", head, strings.Join(names, "\n"))
	}
}
