package overview

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/docker/go-units"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
)

func findClockFaults(v View, add func(api.Finding)) {
	for _, c := range v.Status.Clocks {
		add(clockFinding(c))
	}
}

func clockFinding(c api.WrongClock) api.Finding {
	const harm = " Schedules, join tokens and the dates in logs go wrong with it."
	f := problem.WrongClock.New(strings.Join(c.Hosts, ", "), api.Finding{
		Hosts: c.Hosts, On: c.Hosts[0],
		Undo: "timedatectl set-ntp false",
	})
	if len(c.Hosts) > 1 {
		f.On, f.Advice = "", "Run that on each of them."
	}

	clock, shows := "The clock on "+strings.Join(c.Hosts, ", "), c.Shows.UTC().Format("2006-01-02 15:04 MST")
	way, jump := "ahead of", "ahead"
	if c.Ahead < 0 {
		way, jump = "behind", "back"
	}

	switch c.Evidence {
	case api.ClockUnset:
		f.Cause = fmt.Sprintf("%s is not set: it shows %s.%s", clock, shows, harm)
	case api.ClockStepped:
		f.Severity = api.SeverityNote
		f.Headline = clock + " has jumped"
		f.Cause = fmt.Sprintf("%s has jumped %s %s, and shows %s. No time service confirms that.", clock, span(c.Ahead), jump, shows)
		f.Advice = "If the time is right, this note ends by itself within a day."
	default:
		f.Cause = fmt.Sprintf("%s is %s %s that on %s.%s", clock, span(c.Ahead), way, few(c.Others), harm)
	}

	if c.Evidence == api.ClockDisputed {
		f.Hosts, f.On, f.Advice = slices.Concat(c.Hosts, c.Others), "", "Either may be wrong, so run that on each of them."
		// Each side blames the other, and both must report the same finding.
		sides := slices.Sorted(slices.Values(f.Hosts))
		f.Subject = strings.Join(sides, ", ")
		f.Headline = "The clocks on " + list(sides) + " differ"
	}
	return f
}

// span says how long d is, as in "3 days" or "1m30s".
func span(d time.Duration) string {
	if d = d.Abs(); d < 2*time.Hour {
		return d.Round(time.Second).String()
	}
	return units.HumanDuration(d)
}

// few names some hosts, and counts many.
func few(names []string) string {
	if len(names) > 3 {
		return fmt.Sprintf("%d other hosts", len(names))
	}
	return strings.Join(names, ", ")
}
