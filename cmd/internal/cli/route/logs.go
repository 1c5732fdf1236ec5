package route

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/moby/moby/client"
	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

func newLogsCommand(c *console.Console) *cobra.Command {
	var o api.LogsOptions
	var format string
	cmd := &cobra.Command{
		Use:   "logs [OPTIONS] [NAME]",
		Short: "Show the routes' access log from all hosts",
		Long: `Show the routes' access log from all hosts, oldest request first. With a NAME,
such as shop.example.com or shop.example.com/api, show only that site's requests.
Turn the log on with minictl cluster update --access-log.`,
		Example:               "  minictl route logs -f --tail 20\n  minictl route logs shop.example.com --since 2h --until 1h --format json",
		Args:                  console.Between(0, 1),
		ValidArgsFunction:     complete.None,
		DisableFlagsInUseLine: true,
		RunE: c.WithClient(func(ctx context.Context, cl *client.Client, args []string) (err error) {
			var site string
			if len(args) > 0 {
				if site, err = api.ParseRouteName(args[0]); err != nil {
					return err
				}
			}
			return runLogs(ctx, c, clusterapi.New(cl), site, o, format)
		}),
	}

	fs := cmd.Flags()
	fs.BoolVarP(&o.Follow, "follow", "f", false, "Follow log output")
	fs.StringVar(&o.Since, "since", "", `Show logs since timestamp (e.g. "2013-01-02T13:23:37Z") or relative (e.g. "42m" for 42 minutes)`)
	fs.StringVar(&o.Until, "until", "", `Show logs before a timestamp (e.g. "2013-01-02T13:23:37Z") or relative (e.g. "42m" for 42 minutes)`)
	fs.StringVarP(&o.Tail, "tail", "n", "all", "Number of lines to show from the end of each host's log")
	fs.StringVar(&format, "format", "", "Format output: 'json' for one object per line")
	return cmd
}

// runLogs prints the requests for a site, or all if site is empty.
func runLogs(ctx context.Context, c *console.Console, cl *clusterapi.Client, site string, o api.LogsOptions, format string) (err error) {
	if format != "" && format != "json" {
		return fmt.Errorf("invalid --format %q: want json", format)
	}
	if _, err := strconv.Atoi(o.Tail); err != nil && o.Tail != "all" {
		return fmt.Errorf("invalid --tail %q: use a number, or all", o.Tail)
	}
	if o.Follow && o.Until != "" {
		return errors.New("--follow has no end, so it cannot have --until: leave one of them out")
	}
	if o.Since, err = absoluteTime("--since", o.Since); err != nil {
		return err
	}
	if o.Until, err = absoluteTime("--until", o.Until); err != nil {
		return err
	}

	settings, err := cl.EdgeSettings(ctx)
	if err != nil {
		return err
	}
	if !settings.AccessLog {
		fmt.Fprintln(c.Err, "Requests are not being logged. To switch that on: minictl cluster update --access-log")
	}

	show := func(line api.LogLine) (err error) {
		switch {
		case line.Missing != "":
			c.Warn([]string{"some logs are missing: " + line.Missing})
		case format == "json":
			_, err = fmt.Fprintf(c.Out, "%s\n", asJSON(line))
		default:
			_, err = fmt.Fprintln(c.Out, asText(line))
		}
		return err
	}
	if site == "" {
		err = cl.RouteLogs(ctx, o, show)
	} else {
		warnOfUnknownSite(ctx, c, cl, site)
		err = readSiteLogs(ctx, cl, site, o, show)
	}
	return cmp.Or(ctx.Err(), err)
}

// absoluteTime returns a flag's time in the API's form, or "" if the flag is empty.
func absoluteTime(flag, value string) (string, error) {
	t, err := console.ParseTime(flag, value, time.Now())
	if err != nil || t.IsZero() {
		return "", err
	}
	return t.UTC().Format(time.RFC3339Nano), nil
}

// asJSON returns the proxy's object, with the name of its host.
func asJSON(line api.LogLine) []byte {
	var fields map[string]json.RawMessage
	if json.Unmarshal(line.Text, &fields) != nil || fields == nil {
		fields = map[string]json.RawMessage{}
		fields["text"], _ = json.Marshal(string(bytes.TrimSpace(line.Text))) // strings always encode
	}

	fields["node"], _ = json.Marshal(line.Host)
	out, _ := json.Marshal(fields)
	return out
}

// asText returns a line for people. Visitors choose much of it, so nothing in it may steer a terminal.
func asText(line api.LogLine) string {
	var e struct {
		Time                                       time.Time
		Client, Method, Host, Path, Service, Error string
		HTTPS                                      bool
		Status, Bytes, Dropped                     int64
		Seconds                                    float64
	}

	text := strings.TrimSpace(string(line.Text))
	if json.Unmarshal(line.Text, &e) == nil {
		scheme := map[bool]string{false: "http", true: "https"}[e.HTTPS]
		text = strings.TrimSpace(fmt.Sprintf("%s %s %s %s://%s%s %d %dB %.1fms %s", e.Time.Local().Format(time.RFC3339),
			e.Client, e.Method, scheme, e.Host, e.Path, e.Status, e.Bytes, e.Seconds*1000, e.Service))
	}
	if e.Error != "" {
		text += ": " + e.Error
	}
	if e.Dropped > 0 {
		text += fmt.Sprintf(" (%d earlier requests were not logged)", e.Dropped)
	}

	return strings.Map(func(c rune) rune {
		if !unicode.IsPrint(c) {
			return '?'
		}
		return c
	}, line.Host+" | "+text)
}
