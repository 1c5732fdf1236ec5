package deploy

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/cli/cli/command/formatter"
	"github.com/docker/go-units"
	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// NewHistoryCommand returns minictl stack history, which lists a stack's releases: the versions that deploys and
// rollbacks have made.
func NewHistoryCommand(c *console.Console) *cobra.Command {
	var opts console.ListOptions
	cmd := &cobra.Command{
		Use:   "history [OPTIONS] [STACK]",
		Short: "List a stack's releases, newest first",
		Example: `  minictl stack history shop
  minictl stack history shop --format '{{.Release}} {{.Time}} {{.Commit}}'`,
		Args:                  console.Between(0, 1),
		ValidArgsFunction:     complete.Each(complete.Stacks(c)),
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, args []string) error {
			name, err := stackNamedBy(ctx, args)
			if err != nil {
				return err
			}
			stack, err := clusterapi.New(cl).Stack(ctx, name)
			if err != nil {
				return err
			}
			if len(stack.Releases) == 0 {
				return fmt.Errorf("stack %s has no releases: minictl deploy makes them, and minictl stack ls lists the stacks", name)
			}
			return listReleases(c, stack, opts)
		}),
	}

	cmd.Flags().StringVar(&opts.Format, "format", "", `Format the output: "table", "json" or a Go template`)
	cmd.Flags().BoolVar(&opts.NoTrunc, "no-trunc", false, "Do not truncate the table, and include why a release failed")
	return cmd
}

// releaseRow is a row of stack history. Users' --format templates depend on the names of the fields.
type releaseRow struct {
	formatter.HeaderContext `json:"-"`

	Release, Time, Created, State, Author, Commit, Note string
}

// listReleases prints a stack's releases, newest first.
func listReleases(c *console.Console, stack api.Stack, opts console.ListOptions) error {
	releases := slices.Clone(stack.Releases)
	slices.Reverse(releases)

	header := &releaseRow{}
	header.Header = formatter.SubHeaderContext{
		"Release": "RELEASE", "Time": "TIME", "Created": "CREATED", "State": "STATE",
		"Author": "AUTHOR", "Commit": "COMMIT", "Note": "NOTE",
	}

	// No column of the default table has room for the reason of a failure.
	errorsBelowTable := !opts.NoTrunc && (opts.Format == "" || opts.Format == formatter.TableFormatKey)
	toRow := func(release api.Release) *releaseRow {
		if errorsBelowTable {
			release.Error = ""
		}
		return newReleaseRow(release, stack.Current())
	}
	writeRows := func(out io.Writer, format string) error {
		if format == formatter.TableFormatKey {
			format = "table {{.Release}}\t{{.Created}}\t{{.State}}\t{{.Author}}\t{{.Commit}}\t{{.Note}}"
		}
		return console.WriteRows(formatter.Context{Output: out, Format: formatter.Format(format)}, header, releases, toRow)
	}

	if err := c.List(opts, "", writeRows, "COMMIT", "AUTHOR"); err != nil {
		return err
	}
	if errorsBelowTable {
		showFailures(c, releases)
	}
	return nil
}

func newReleaseRow(release api.Release, current *api.Release) *releaseRow {
	return &releaseRow{
		Release: strconv.Itoa(release.Number),
		Time:    release.Time.Format(time.RFC3339),
		Created: units.HumanDuration(time.Since(release.Time)) + " ago",
		State:   string(release.State),
		Author:  release.Author,
		Commit:  release.Commit,
		Note:    releaseNote(release, current),
	}
}

// showFailures prints the error of each failed release, with an empty line before the first.
func showFailures(c *console.Console, releases []api.Release) {
	separator := "\n"
	for _, release := range releases {
		if release.Error != "" {
			c.Say(fmt.Sprintf("%sRelease %d: %s", separator, release.Number, failureReason(release)))
			separator = ""
		}
	}
}

// failureReason returns a release's error on one line, without control characters.
func failureReason(r api.Release) string {
	return strings.Join(strings.Fields(console.Printable(r.Error)), " ")
}

// releaseNote returns the text of the NOTE column. current is the last successful release, or nil.
func releaseNote(r api.Release, current *api.Release) string {
	var notes []string
	if current != nil && r.Number == current.Number {
		notes = append(notes, "current")
	}
	if r.From != 0 {
		notes = append(notes, "back to "+strconv.Itoa(r.From))
	}
	if r.Routes != "" {
		notes = append(notes, "routes "+r.Routes)
	}
	if r.Error != "" {
		notes = append(notes, failureReason(r))
	}
	return strings.Join(notes, ", ")
}
