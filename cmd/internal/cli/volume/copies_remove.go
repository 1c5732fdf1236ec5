package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/requester"
)

func newRemoveCopiesCommand(c *console.Console) *cobra.Command {
	var ref api.CopyRef
	var force bool
	cmd := &cobra.Command{
		Use:                   "rm [OPTIONS] VOLUME",
		Short:                 "Remove all copies of a volume, or one",
		Example:               "  minictl volume copies rm pgdata --at 3f9c1a7be204\n  minictl volume copies rm pgdata --from host3",
		Args:                  console.Exactly(1),
		ValidArgsFunction:     complete.Then(complete.ClusterVolumes(c), complete.None),
		DisableFlagsInUseLine: true,
		PreRunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("from") && ref.From == "" { // a variable that is not set
				return errors.New("--from needs a host: leave it out to remove the copies on all hosts")
			}
			return nil
		},
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, args []string) error {
			ref.Volume = args[0]
			if !force {
				if err := confirmRemoval(ctx, c, cl, &ref); err != nil {
					return err
				}
			}

			removed, err := clusterapi.New(cl).VolumeCopyRemove(ctx, ref)
			for _, gone := range removed {
				fmt.Fprintf(c.Out, "Removed copy %s (%s) from %s\n", short(gone.ID), stamp(gone.Time), gone.Host)
			}
			return err
		}),
	}

	addWhichFlags(c, cmd, &ref)
	console.AddForceFlag(cmd.Flags(), &force)
	requester.AddConfirmFlag(cmd)
	return cmd
}

// confirmRemoval shows the copies that ref selects, and asks. If it means one, ref then names that by its ID.
func confirmRemoval(ctx context.Context, c *console.Console, cl *client.Client, ref *api.CopyRef) error {
	list, err := clusterapi.New(cl).VolumeCopyList(ctx, ref.Volume)
	if err != nil {
		return err
	}

	if ref.From != "" {
		if res, err := cl.NodeInspect(ctx, ref.From, client.NodeInspectOptions{}); err == nil { // it may be an ID, or self
			ref.From = res.Node.Description.Hostname
		}
	}

	warnOfSilent(c, list)
	doomed := slices.DeleteFunc(list.Copies, func(kept api.VolumeCopy) bool {
		return ref.From != "" && ref.From != kept.Host || !strings.HasPrefix(kept.ID, ref.ID) ||
			!ref.At.IsZero() && kept.Time.Unix() > ref.At.Unix()
	})

	what := "all copies of volume " + ref.Volume
	if ref.NamesOne() {
		if len(doomed) == 0 {
			return fmt.Errorf("volume %s has no such copy: minictl volume copies %[1]s lists them", ref.Volume)
		}
		doomed, what = doomed[:1], "this copy of volume "+ref.Volume
		*ref = api.CopyRef{Volume: ref.Volume, From: doomed[0].Host, ID: doomed[0].ID}
	}
	if ref.From != "" {
		what += " from " + ref.From
	}
	if slices.ContainsFunc(doomed, func(kept api.VolumeCopy) bool { return len(kept.With) > 0 }) {
		what += ", and what was copied with it"
	}

	if len(doomed) > 0 {
		if err := writeCopies(c, console.ListOptions{}, doomed); err != nil {
			return err
		}
	}
	if ok, err := c.Confirm(ctx, false, "WARNING! This will remove "+what+"."); !ok {
		return cmp.Or(err, errDeclined)
	}
	return nil
}
