package route

import (
	"context"
	"encoding/json"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/console"
)

// A host has one access log for all sites, so the client picks a site's lines.

// warnOfUnknownSite keeps a mistyped name from looking like a site without visitors. A removed route may still have lines.
func warnOfUnknownSite(ctx context.Context, c *console.Console, cl *clusterapi.Client, site string) {
	host, _, _ := strings.Cut(site, "/")
	_, parent, _ := strings.Cut(host, ".")
	serves := func(r api.RouteStatus) bool { return r.Host == host || r.Host == "*."+parent }
	if routes, err := cl.Routes(ctx, nil); err == nil && !slices.ContainsFunc(routes, serves) {
		c.Warn([]string{"no route has the name " + host + ": see minictl route ls"})
	}
}

// logReader reads the access logs of all hosts.
type logReader interface {
	RouteLogs(ctx context.Context, o api.LogsOptions, handle func(api.LogLine) error) error
}

// readSiteLogs is RouteLogs for the requests of one site.
func readSiteLogs(ctx context.Context, cl logReader, site string, o api.LogsOptions, show func(api.LogLine) error) error {
	showOwn := func(line api.LogLine) error {
		if line.Missing == "" && !isForSite(line, site) {
			return nil
		}
		return show(line)
	}
	count, err := strconv.Atoi(o.Tail)
	if err != nil || count <= 0 {
		return cl.RouteLogs(ctx, o, showOwn)
	}

	// The hosts would count all sites' lines for the tail.
	o.Tail = "all"
	past := o
	past.Follow = false
	tails := map[string][]api.LogLine{} // by host
	readUpTo := map[string]time.Time{}  // by host
	err = cl.RouteLogs(ctx, past, func(line api.LogLine) error {
		if line.Missing != "" {
			return show(line)
		}
		readUpTo[line.Host] = timeOf(line)
		if isForSite(line, site) {
			tail := append(tails[line.Host], line)
			tails[line.Host] = tail[max(0, len(tail)-count):]
		}
		return nil
	})
	if err != nil {
		return err
	}

	var lines []api.LogLine
	for _, tail := range tails {
		lines = append(lines, tail...)
	}
	slices.SortStableFunc(lines, func(a, b api.LogLine) int { return timeOf(a).Compare(timeOf(b)) })
	for _, line := range lines {
		if err := show(line); err != nil {
			return err
		}
	}
	if !o.Follow {
		return nil
	}

	// Each host has its own clock, so there is no one time from which all could go on. They send their past lines again.
	return cl.RouteLogs(ctx, o, func(line api.LogLine) error {
		if line.Missing == "" && !timeOf(line).After(readUpTo[line.Host]) {
			return nil
		}
		return showOwn(line)
	})
}

func timeOf(line api.LogLine) time.Time {
	t, _ := time.Parse(time.RFC3339Nano, line.Time) // the daemon writes no other format
	return t
}

// isForSite reports whether a request has asked for a site, or was answered by its route. Only the latter holds for a wildcard.
func isForSite(line api.LogLine, site string) bool {
	var entry struct{ Host, Path, Route string }
	if json.Unmarshal(line.Text, &entry) != nil {
		return false
	}
	host := strings.ToLower(strings.TrimSuffix((&url.URL{Host: entry.Host}).Hostname(), "."))
	return api.IsRouteWithin(host+entry.Path, site) || api.IsRouteWithin(entry.Route, site)
}
