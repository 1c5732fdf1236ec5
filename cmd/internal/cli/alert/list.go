package alert

import (
	"context"
	"io"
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

func newListCommand(c *console.Console) *cobra.Command {
	var o console.ListOptions
	cmd := &cobra.Command{
		Use:                   "ls [OPTIONS]",
		Aliases:               []string{"list"},
		Short:                 "List alerts, and whether they are delivered",
		Example:               "  minictl alert ls",
		Args:                  console.NoArgs,
		ValidArgsFunction:     complete.None,
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, _ []string) error {
			alerts, err := clusterapi.New(cl).Alerts(ctx)
			if err != nil {
				return err
			}
			return writeAlerts(c, o, alerts)
		}),
	}

	cmd.Flags().BoolVarP(&o.Quiet, "quiet", "q", false, "Only display names")
	cmd.Flags().StringVar(&o.Format, "format", "", "Format output: 'table', 'table TEMPLATE', 'json', or a Go template such as '{{.Name}}'")
	o.AddNoTrunc(cmd.Flags())
	return cmd
}

func writeAlerts(c *console.Console, o console.ListOptions, alerts []api.Alert) error {
	header := &row{HeaderContext: formatter.HeaderContext{Header: formatter.SubHeaderContext{
		"Name": "NAME", "Type": "TYPE", "LastMessage": "LAST MESSAGE", "Status": "STATUS",
	}}}

	return c.List(o, "", func(out io.Writer, format string) error {
		if format == formatter.TableFormatKey && o.Quiet {
			format = "{{.Name}}"
		} else if format == formatter.TableFormatKey {
			format = "table {{.Name}}\t{{.Type}}\t{{.LastMessage}}\t{{.Status}}"
		}

		f := formatter.Context{Output: out, Format: formatter.Format(format)}
		return console.WriteRows(f, header, alerts, func(alert api.Alert) *row { return &row{alert: alert} })
	}, "LAST MESSAGE")
}

// row is an alert as templates see it.
type row struct {
	formatter.HeaderContext
	alert api.Alert
}

// MarshalJSON serves --format json.
func (r *row) MarshalJSON() ([]byte, error) { return formatter.MarshalJSON(r) }

// Name is what the other commands take.
func (r *row) Name() string { return r.alert.Name }

// Type is an api.AlertType.
func (r *row) Type() string { return string(r.alert.Type) }

// LastMessage says how long ago the receiver accepted a message.
func (r *row) LastMessage() string {
	if r.alert.LastSent.IsZero() {
		return "-"
	}
	return units.HumanDuration(time.Since(r.alert.LastSent)) + " ago"
}

// Status says what keeps messages from the receiver, if anything.
func (r *row) Status() string {
	switch {
	case r.alert.Error != "":
		return "failing: " + r.alert.Error
	case !r.alert.SilencedUntil.IsZero():
		return "silenced until " + r.alert.SilencedUntil.Local().Format(timeLayout)
	case len(r.alert.SilencedStacks) > 0:
		return "silenced for " + strings.Join(r.alert.SilencedStacks, ", ")
	case r.alert.Stack != "":
		return "active for " + r.alert.Stack
	}
	return "active"
}
