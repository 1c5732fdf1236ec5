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

// NewHistoryCommand returns minictl stack history, which lists a stack's releases, the versions that deploys and rollbacks have made,
// and the changes between them.
func NewHistoryCommand(c *console.Console) *cobra.Command {
	var opts console.ListOptions
	var all bool
	cmd := &cobra.Command{
		Use:   "history [OPTIONS] [STACK]",
		Short: "List a stack's releases and other changes, newest first",
		Example: `  minictl stack history shop
  minictl stack history shop --format '{{.Release}} {{.Time}} {{.Commit}}'`,
		Args:                  console.Between(0, 1),
		ValidArgsFunction:     complete.Each(complete.Stacks(c)),
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, args []string) error {
			name, err := stackNamedBy(args)
			if err != nil {
				return err
			}
			stack, err := clusterapi.New(cl).Stack(ctx, name)
			if err != nil {
				return err
			}

			// Scripts that give a format expect each row to be a release to which they can roll back.
			var journal []api.StackChange
			if all || isDefaultTable(opts) {
				if journal, err = clusterapi.New(cl).StackChanges(ctx, name); err != nil {
					return err
				}
			}
			changes := mergeHistory(stack.Releases, journal)
			if len(changes) == 0 {
				return fmt.Errorf("stack %s has no releases: minictl deploy makes them, and minictl stack ls lists the stacks", name)
			}
			return listChanges(c, stack, changes, opts)
		}),
	}

	cmd.Flags().StringVar(&opts.Format, "format", "", `Format the output: "table", "json" or a Go template`)
	cmd.Flags().BoolVarP(&all, "all", "a", false, "With --format, list every change, and not only the releases that are kept")
	cmd.Flags().BoolVar(&opts.NoTrunc, "no-trunc", false, "Do not truncate the table, and include why a release failed")
	return cmd
}

func isDefaultTable(opts console.ListOptions) bool {
	return opts.Format == "" || opts.Format == formatter.TableFormatKey
}

// mergeHistory returns a stack's kept releases and the other entries of its journal, newest first.
func mergeHistory(kept []api.Release, journal []api.StackChange) (changes []api.StackChange) {
	journal = slices.DeleteFunc(journal, func(change api.StackChange) bool { return change.Release != nil && isAmong(*change.Release, kept) })

	// Each list keeps its own order, even if the managers' clocks differ.
	for _, release := range kept {
		for len(journal) > 0 && !journal[0].Time.After(release.Time) {
			changes = append(changes, journal[0])
			journal = journal[1:]
		}
		changes = append(changes, api.StackChange{Time: release.Time, Author: release.Author, Release: &release})
	}
	changes = append(changes, journal...)
	slices.Reverse(changes)
	return changes
}

func isAmong(release api.Release, all []api.Release) bool {
	return slices.ContainsFunc(all, func(other api.Release) bool { return other.ID() == release.ID() })
}

// historyRow is a row of stack history. Users' --format templates depend on the names of the fields.
type historyRow struct {
	formatter.HeaderContext `json:"-"`

	Release, Time, Created, State, Author, Commit, Branch, Subject, Note string
}

func listChanges(c *console.Console, stack api.Stack, changes []api.StackChange, opts console.ListOptions) error {
	header := &historyRow{}
	header.Header = formatter.SubHeaderContext{
		"Release": "RELEASE", "Time": "TIME", "Created": "CREATED", "State": "STATE",
		"Author": "AUTHOR", "Commit": "COMMIT", "Branch": "BRANCH", "Subject": "SUBJECT", "Note": "NOTE",
	}

	// No column of the default table has room for the reason of a failure.
	errorsBelowTable := !opts.NoTrunc && isDefaultTable(opts)
	toRow := func(change api.StackChange) *historyRow {
		if change.Release != nil && errorsBelowTable {
			change.Release = new(*change.Release)
			change.Release.Error = ""
		}
		return newHistoryRow(change, stack, isDefaultTable(opts))
	}
	writeRows := func(out io.Writer, format string) error {
		if format == formatter.TableFormatKey {
			format = "table {{.Release}}\t{{.Created}}\t{{.State}}\t{{.Author}}\t{{.Commit}}\t{{.Note}}"
		}
		return console.WriteRows(formatter.Context{Output: out, Format: formatter.Format(format)}, header, changes, toRow)
	}

	if err := c.List(opts, "", writeRows, "COMMIT", "STATE"); err != nil {
		return err
	}
	if errorsBelowTable {
		showFailures(c, stack.Releases)
	}
	return nil
}

func newHistoryRow(change api.StackChange, stack api.Stack, withTopic bool) *historyRow {
	row := &historyRow{
		Release: "-",
		Time:    change.Time.Format(time.RFC3339),
		Created: units.HumanDuration(time.Since(change.Time)) + " ago",
		State:   "changed",
		Author:  oneLine(change.Author),
		Note:    oneLine(change.Summary),
	}
	release := change.Release
	if release == nil {
		return row
	}

	row.Release = strconv.Itoa(release.Number)
	row.State = string(release.State)
	row.Commit = release.Commit
	row.Branch = oneLine(release.Branch)
	row.Subject = oneLine(release.Subject)
	notes := releaseNotes(*release, stack)
	if topic := topicOf(release.Revision); withTopic && topic != "" {
		notes = append(notes, oneLine(topic))
	}
	row.Note = strings.Join(notes, ", ")
	return row
}

// showFailures prints the error of each failed release, with an empty line before the first.
func showFailures(c *console.Console, releases []api.Release) {
	separator := "\n"
	for _, release := range slices.Backward(releases) {
		if release.Error != "" {
			c.Say(fmt.Sprintf("%sRelease %d: %s", separator, release.Number, oneLine(release.Error)))
			separator = ""
		}
	}
}

// oneLine returns a text on one line, without control characters.
func oneLine(text string) string { return strings.Join(strings.Fields(console.Printable(text)), " ") }

// releaseNotes returns the parts of the NOTE column.
func releaseNotes(r api.Release, stack api.Stack) (notes []string) {
	if current := stack.Current(); current != nil && r.ID() == current.ID() {
		notes = append(notes, "current")
	}
	if !isAmong(r, stack.Releases) {
		notes = append(notes, "no longer kept")
	}
	if r.From != 0 {
		notes = append(notes, "back to "+strconv.Itoa(r.From))
	}
	if r.Routes != "" {
		notes = append(notes, "routes "+r.Routes)
	}
	if r.Error != "" {
		notes = append(notes, oneLine(r.Error))
	}
	return notes
}
