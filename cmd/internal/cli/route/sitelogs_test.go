package route

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
)

// growingLogs has some lines, and more for a follower.
type growingLogs struct{ past, later []api.LogLine }

func (g growingLogs) RouteLogs(_ context.Context, o api.LogsOptions, handle func(api.LogLine) error) error {
	lines := g.past
	if o.Follow {
		lines = slices.Concat(g.past, g.later)
	}
	since := timeOf(api.LogLine{Time: o.Since})
	for _, line := range lines {
		if timeOf(line).Before(since) {
			continue
		}
		if err := handle(line); err != nil {
			return err
		}
	}
	return nil
}

func TestFollowingASiteWhileClocksDiffer(t *testing.T) {
	request := func(host string, second int64, site string) api.LogLine {
		return api.LogLine{Host: host, Time: time.Unix(second, 0).Format(time.RFC3339Nano), Text: fmt.Appendf(nil, `{"Host": %q}`, site)}
	}
	logs := growingLogs{
		past: []api.LogLine{request("slow", 10, "a.com"), request("slow", 11, "a.com"), request("fast", 70, "a.com")},
		later: []api.LogLine{
			request("slow", 12, "a.com"), request("slow", 13, "b.com"), request("idle", 5, "a.com"), request("fast", 71, "a.com"),
		},
	}

	var got []string
	err := readSiteLogs(t.Context(), logs, "a.com", api.LogsOptions{Tail: "1", Follow: true}, func(line api.LogLine) error {
		got = append(got, fmt.Sprint(line.Host, " ", timeOf(line).Unix()))
		return nil
	})
	if want := []string{"slow 11", "fast 70", "slow 12", "idle 5", "fast 71"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v, want %q", got, err, want)
	}
}
