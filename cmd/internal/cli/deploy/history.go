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

// NewHistoryCommand returns minictl stack history.
func NewHistoryCommand(c *console.Console) *cobra.Command {
	var o console.ListOptions
	cmd := &cobra.Command{
		Use:   "history [OPTIONS] STACK",
		Short: "List a stack's releases, newest first",
		Example: `  minictl stack history shop
  minictl stack history shop --format '{{.Release}} {{.Time}} {{.Commit}}'`,
		Args:                  console.Exactly(1),
		ValidArgsFunction:     complete.Each(complete.Stacks(c)),
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, args []string) error {
			s, err := clusterapi.New(cl).Stack(ctx, args[0])
			if err != nil {
				return err
			}
			if len(s.Releases) == 0 {
				return fmt.Errorf("stack %s has no releases: minictl deploy makes them, and minictl stack ls lists the stacks", args[0])
			}
			return listReleases(c, s, o)
		}),
	}

	cmd.Flags().StringVar(&o.Format, "format", "", `Format the output: "table", "json" or a Go template`)
	cmd.Flags().BoolVar(&o.NoTrunc, "no-trunc", false, "Do not narrow the table, and say in it why a release has failed")
	return cmd
}

// releaseRow is a row of stack history.
type releaseRow struct {
	formatter.HeaderContext `json:"-"`

	Release, Time, Created, State, Author, Commit, Note string
}

func listReleases(c *console.Console, s api.Stack, o console.ListOptions) error {
	current, releases := s.Current(), slices.Clone(s.Releases)
	slices.Reverse(releases)

	header := &releaseRow{}
	header.Header = formatter.SubHeaderContext{
		"Release": "RELEASE", "Time": "TIME", "Created": "CREATED", "State": "STATE", "Author": "AUTHOR", "Commit": "COMMIT", "Note": "NOTE",
	}

	below := !o.NoTrunc && (o.Format == "" || o.Format == formatter.TableFormatKey) // no column has room for a failure's reason
	err := c.List(o, "", func(out io.Writer, format string) error {
		if format == formatter.TableFormatKey {
			format = "table {{.Release}}\t{{.Created}}\t{{.State}}\t{{.Author}}\t{{.Commit}}\t{{.Note}}"
		}

		return console.WriteRows(formatter.Context{Output: out, Format: formatter.Format(format)}, header, releases, func(r api.Release) *releaseRow {
			if below {
				r.Error = ""
			}
			return &releaseRow{
				Release: strconv.Itoa(r.Number), Time: r.Time.Format(time.RFC3339), Created: units.HumanDuration(time.Since(r.Time)) + " ago",
				State: string(r.State), Author: r.Author, Commit: r.Commit, Note: releaseNote(r, current),
			}
		})
	}, "COMMIT", "AUTHOR")
	if err != nil || !below {
		return err
	}

	gap := "\n"
	for _, r := range releases {
		if r.Error != "" {
			c.Say(fmt.Sprintf("%sRelease %d: %s", gap, r.Number, failureReason(r)))
			gap = ""
		}
	}
	return nil
}

func failureReason(r api.Release) string {
	return strings.Join(strings.Fields(console.Printable(r.Error)), " ")
}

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
