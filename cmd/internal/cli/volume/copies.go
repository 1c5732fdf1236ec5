package volume

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/go-units"
	"github.com/fvbommel/sortorder"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/xcopies"
)

func newCopiesCommand(c *console.Console) *cobra.Command {
	var o console.ListOptions
	cmd := &cobra.Command{
		Use:   "copies [OPTIONS] [VOLUME]",
		Short: "List each volume's newest copy, or all copies of one",
		Example: `  minictl volume copies
  minictl volume copies pgdata
  minictl volume copies /srv/uploads
  minictl volume copies pgdata --format '{{.ID}} {{.Time}}'`,
		Args:                  console.Between(0, 1),
		Annotations:           map[string]string{console.TakesArguments: ""},
		ValidArgsFunction:     complete.Then(complete.ClusterVolumes(c), complete.None),
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, args []string) error {
			if len(args) == 0 {
				defer noteUncopiedPaths(ctx, c, clusterapi.New(cl), o)
				return listNewest(ctx, c, clusterapi.New(cl), o)
			}
			volume, err := volumeNamedBy(ctx, clusterapi.New(cl), args[0])
			if err != nil {
				return err
			}
			return listCopies(ctx, c, clusterapi.New(cl), o, volume)
		}),
	}

	cmd.Flags().StringVar(&o.Format, "format", "", `Format the output: "table", "json" or a Go template`)
	o.AddNoTrunc(cmd.Flags())
	cmd.AddCommand(newRemoveCopiesCommand(c))
	return cmd
}

// newestRow is a row of volume copies.
type newestRow struct {
	formatter.HeaderContext `json:"-"`

	Volume, Node, Copies, Newest, Time, KeptOn, Size, Schedule, Status string
}

func listNewest(ctx context.Context, c *console.Console, cl *clusterapi.Client, o console.ListOptions) error {
	all, err := cl.VolumeCopyStatus(ctx)
	if err != nil {
		return err
	}

	slices.SortFunc(all, func(a, b api.VolumeCopyStatus) int {
		return cmp.Or(sortorder.NaturalCompare(a.Volume, b.Volume), sortorder.NaturalCompare(a.Host, b.Host))
	})

	header := &newestRow{}
	header.Header = formatter.SubHeaderContext{
		"Volume": "VOLUME", "Node": "NODE", "Copies": "COPIES", "Newest": "NEWEST", "Time": "TIME", "KeptOn": "KEPT ON", "Size": "SIZE",
		"Schedule": "SCHEDULE", "Status": "STATUS",
	}
	const table = "table {{.Volume}}\t{{.Node}}\t{{.Newest}}\t{{.KeptOn}}\t{{.Size}}\t{{.Copies}}\t{{.Schedule}}\t{{.Status}}"
	return c.List(o, "", func(out io.Writer, format string) error {
		return console.WriteRows(formatted(out, format, table), header, all, newNewestRow)
	}, "COPIES", "NODE")
}

// noteUncopiedPaths adds what the default table lacks, because it is in no volume.
func noteUncopiedPaths(ctx context.Context, c *console.Console, cl *clusterapi.Client, o console.ListOptions) {
	if o.Format != "" {
		return
	}
	if status, _ := cl.Status(ctx); len(status.UncopiedPaths) > 0 {
		fmt.Fprintln(c.Err, xcopies.NoteOnPaths(status.UncopiedPaths))
	}
}

func newNewestRow(s api.VolumeCopyStatus) *newestRow {
	r := &newestRow{Volume: s.Volume, Node: s.Host, Copies: strconv.Itoa(s.Count), Newest: api.NoCopy, Status: s.Trouble()}
	if n := s.Newest; n != nil {
		r.Newest, r.Time, r.KeptOn, r.Size = n.Age(time.Now()), stamp(n.Time), n.Host, size(n.Size)
	}
	if s.Schedule != nil {
		r.Schedule = "every " + s.Schedule.Interval()
	}
	if s.HasDefaultSchedule() {
		r.Schedule += " (default)"
	}
	if s.Failure != "" {
		r.Status += ": " + s.Failure
	}
	return r
}

// copyRow is a row of volume copies VOLUME.
type copyRow struct {
	formatter.HeaderContext `json:"-"`

	ID, Volume, Time, Age, Source, KeptOn, Size, Added, Note string
}

func listCopies(ctx context.Context, c *console.Console, cl *clusterapi.Client, o console.ListOptions, volume string) error {
	list, err := cl.VolumeCopyList(ctx, volume)
	if err != nil {
		return err
	}

	if len(list.Copies)+len(list.Silent) == 0 {
		if _, err := statusOf(ctx, cl, volume); err != nil {
			return err
		}
	}

	warnOfSilent(c, list)
	return writeCopies(c, o, list.Copies)
}

// volumeNamedBy returns arg, unless that is a host's path. Then it returns the volume through which the path is copied.
func volumeNamedBy(ctx context.Context, cl *clusterapi.Client, arg string) (string, error) {
	if !path.IsAbs(arg) {
		return arg, nil
	}
	all, err := cl.VolumeCopyStatus(ctx)
	if err != nil {
		return "", err
	}

	var names []string
	for _, s := range all {
		if api.IsVolumeOfPath(s.Volume, arg) && !slices.Contains(names, s.Volume) {
			names = append(names, s.Volume)
		}
	}
	switch len(names) {
	case 0:
		return "", fmt.Errorf("no copies of %s are known: minictl volume copies lists what has copies", arg)
	case 1:
		return names[0], nil
	}
	return "", fmt.Errorf("several volumes stand for %s: name one of %s", arg, strings.Join(names, ", "))
}

// statusOf returns the status of the volumes of one name. It fails if there is none, or a misspelt name would seem to work.
func statusOf(ctx context.Context, cl *clusterapi.Client, volume string) ([]api.VolumeCopyStatus, error) {
	all, err := cl.VolumeCopyStatus(ctx)
	if all = slices.DeleteFunc(all, func(s api.VolumeCopyStatus) bool { return s.Volume != volume }); err == nil && len(all) == 0 {
		err = fmt.Errorf("no such volume: %s: minictl volume copies lists them", volume)
	}
	return all, err
}

func warnOfSilent(c *console.Console, list api.VolumeCopyList) {
	for _, host := range list.Silent {
		c.Warn([]string{host + " keeps copies too, and does not answer"})
	}
}

func writeCopies(c *console.Console, o console.ListOptions, copies []api.VolumeCopy) error {
	header := &copyRow{}
	header.Header = formatter.SubHeaderContext{
		"ID": "ID", "Volume": "VOLUME", "Time": "TIME", "Age": "AGE", "Source": "SOURCE", "KeptOn": "KEPT ON", "Size": "SIZE",
		"Added": "ADDED", "Note": "NOTE",
	}
	const table = "table {{.ID}}\t{{.Time}}\t{{.Age}}\t{{.KeptOn}}\t{{.Size}}\t{{.Added}}\t{{.Note}}"
	return c.List(o, "", func(out io.Writer, format string) error {
		return console.WriteRows(formatted(out, format, table), header, copies, newCopyRow)
	}, "ADDED", "AGE")
}

func newCopyRow(c api.VolumeCopy) *copyRow {
	var notes []string
	switch {
	case c.Replaced:
		notes = append(notes, "replaced by a restore")
	case c.Reason == api.CopyLeftover:
		notes = append(notes, "left by a move")
	case c.Reason == api.CopyManual:
		notes = append(notes, "taken by hand")
	case c.Reason == api.CopyRelease:
		notes = append(notes, "before a release")
	}
	if c.LastBefore != "" {
		notes = append(notes, "last before the volume "+string(c.LastBefore))
	}
	if len(c.Damaged) > 0 {
		notes = append(notes, "damaged: "+strings.Join(c.Damaged, ", "))
	}
	if len(c.With) > 0 {
		notes = append(notes, "with "+strings.Join(c.With, ", "))
	}

	return &copyRow{
		ID: short(c.ID), Volume: c.Volume, Time: stamp(c.Time), Age: c.Age(time.Now()), Source: c.Source, KeptOn: c.Host,
		Size: size(c.Size), Added: size(c.Added), Note: strings.Join(notes, "; "),
	}
}

// formatted returns the context for a format, where "table" stands for the given one.
func formatted(out io.Writer, format, table string) formatter.Context {
	if format == formatter.TableFormatKey {
		format = table
	}
	return formatter.Context{Output: out, Format: formatter.Format(format)}
}

func size(bytes int64) string { return units.HumanSizeWithPrecision(float64(bytes), 3) }
