package backup

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"text/tabwriter"

	"github.com/docker/go-units"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// confirmContents shows what backups would have. It asks only on a terminal, so that scripts need no flag.
func confirmContents(ctx context.Context, c *console.Console, daemon *clusterapi.Client, force bool) error {
	contents, err := daemon.BackupContents(ctx)
	if err != nil {
		return err
	}
	if len(contents.Volumes) == 0 && contents.Images == 0 {
		return nil // as in a new cluster before a restore
	}

	writeContents(c.Out, contents)
	if force || !c.In.IsTerminal() {
		return nil
	}
	if ok, err := c.Confirm(ctx, false, ""); !ok {
		return cmp.Or(err, errDeclined)
	}
	return nil
}

func writeContents(w io.Writer, contents api.BackupContents) {
	fmt.Fprintln(w, "Backups will have the stacks, services, secrets and certificates, and this data:")
	table := tabwriter.NewWriter(w, 0, 0, 3, ' ', 0)
	var volumesSize int64
	lowerBound := ""
	for _, vol := range contents.Volumes {
		size := units.HumanSize(float64(vol.Size))
		if vol.Size < 0 {
			size = "unknown"
			lowerBound = "at least "
		}
		volumesSize += max(vol.Size, 0)
		fmt.Fprintf(table, "  %s\t%s\t%s\n", untrusted.Line(vol.Name), vol.Host, size)
	}
	fmt.Fprintf(table, "  images: %d\t\t%s\n", contents.Images, units.HumanSize(float64(contents.ImagesSize)))
	table.Flush()

	fmt.Fprintf(w, "The first backup sends %s%s before compression, and later ones send the changes.\n",
		lowerBound, units.HumanSize(float64(volumesSize+contents.ImagesSize)))
	if len(contents.Volumes) > 0 {
		fmt.Fprintf(w, "A copy of the volumes also stays on the cluster's disks, and takes %s%s there.\n",
			lowerBound, units.HumanSize(float64(volumesSize)))
		fmt.Fprintln(w, "To leave a volume or a mount out, give it x-copies: false in the compose file, and deploy.")
	}
	writeProblems(w, contents.Problems)
}
