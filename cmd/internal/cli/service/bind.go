package service

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/cli/cli/command/formatter"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// bind returns the service bind command, a minictl extension.
func bind(c *console.Console) *cobra.Command {
	var req api.BindRequest
	cmd := &cobra.Command{
		Use:   "bind [OPTIONS] SERVICE[.SLOT] HOST",
		Short: "Bind a replica to the volumes on a host",
		Long: `Bind a replica to the volumes and directories on HOST, so that it runs there.
Use this if several hosts have a volume of the same name, after you have copied
a bind mount's files to HOST, or with --empty if a volume is lost. Single
replicas that shared their data stay together.

No data is moved or removed. To move the data too, use minictl volume move.`,
		Args:                  console.Exactly(2),
		ValidArgsFunction:     complete.Each(complete.Replicas(c), complete.Hosts(c)),
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, args []string) (err error) {
			service, slot, numbered := strings.Cut(args[0], ".")
			if numbered {
				if req.Slot, err = strconv.Atoi(slot); err != nil || req.Slot < 1 {
					return fmt.Errorf("invalid replica %q: want a service, or a service and a slot such as %s.1", args[0], service)
				}
			}

			req.Node = args[1]
			made, err := clusterapi.New(cl).Bind(ctx, service, req)
			for _, b := range made {
				which := "volume"
				if b.IsDirectory() {
					which = "whatever is in"
				} else if b.VolumeID == "" {
					which = "a new, empty volume"
				}
				fmt.Fprintf(c.Out, "%s is bound to %s %s on %s\n", b.Replica, which, console.Printable(b.Volume), b.Node)
			}
			return err
		}),
	}
	cmd.Flags().BoolVar(&req.Empty, "empty", false, "Create the volumes that the host lacks, and start without their data")
	return cmd
}

// volumes returns the service volumes command, a minictl extension.
func volumes(c *console.Console) *cobra.Command {
	var o console.ListOptions
	cmd := &cobra.Command{
		Use:                   "volumes [OPTIONS] [SERVICE...]",
		Short:                 "List the volumes and directories that replicas are bound to",
		ValidArgsFunction:     complete.Services(c),
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, services []string) error {
			all, err := clusterapi.New(cl).Bindings(ctx, services)
			if err != nil {
				return err
			}

			copies, err := clusterapi.New(cl).VolumeCopyStatus(ctx)
			if err != nil && !errdefs.IsNotImplemented(err) { // the daemon may run without copies
				return err
			}
			return c.List(o, "", func(out io.Writer, format string) error { return writeBindings(out, format, all, copies) })
		}),
	}
	cmd.Flags().StringVar(&o.Format, "format", "", `Format the output: "table", "json" or a Go template`)
	o.AddNoTrunc(cmd.Flags())
	return cmd
}

// writeBindings adds the column COPY only in a cluster that has copies, so that the table stays as other clusters' scripts know it.
func writeBindings(out io.Writer, format string, all []api.Binding, copies []api.VolumeCopyStatus) error {
	if format == "" || format == formatter.TableFormatKey {
		format = "table {{.Replica}}\t{{.Volume}}\t{{.Node}}\t{{.Status}}"
		if slices.ContainsFunc(copies, api.VolumeCopyStatus.Wanted) {
			format += "\t{{.Copy}}"
		}
	}

	header := &bindingRow{}
	header.Header = formatter.SubHeaderContext{
		"Service": "SERVICE", "Replica": "REPLICA", "Volume": "VOLUME", "VolumeID": "VOLUME ID", "Node": "NODE", "NodeID": "NODE ID",
		"Status": "STATUS", "Copy": "COPY",
	}
	return console.WriteRows(formatter.Context{Output: out, Format: formatter.Format(format)}, header, all, func(b api.Binding) *bindingRow {
		b.Volume = untrusted.Flat(b.Volume)
		return &bindingRow{Binding: b, Copy: api.CopyStatusOf(copies, copiedVolume(b, copies), b.Node).Summary(time.Now())}
	})
}

// copiedVolume returns the name of the volume through which a binding's data is copied.
func copiedVolume(b api.Binding, copies []api.VolumeCopyStatus) string {
	for _, s := range copies {
		if b.IsDirectory() && s.Wanted() && (s.Host == b.Node || s.Host == "") && api.IsVolumeOfPath(s.Volume, b.Volume) {
			return s.Volume
		}
	}
	return b.Volume
}

type bindingRow struct {
	formatter.HeaderContext `json:"-"`
	api.Binding
	Copy string // the newest
}
