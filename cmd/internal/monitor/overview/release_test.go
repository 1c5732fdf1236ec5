package overview

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
)

func TestReleaseIsBlamedForTheErrorsThatFollowIt(t *testing.T) {
	released := time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)
	for name, c := range map[string]struct {
		crashing                 string
		crashes, changed, errors time.Duration // after the release
		isExplained, isBlamed    bool
	}{
		"the worker crashed before":       {"worker", -80 * time.Second, time.Second, 20 * time.Second, false, true},
		"the release crashes the worker":  {"worker", 5 * time.Second, time.Second, 20 * time.Second, true, true},
		"the site's own service crashes":  {"web", -80 * time.Second, time.Second, 20 * time.Second, true, true},
		"the errors began before":         {"worker", -80 * time.Second, time.Second, -time.Minute, true, false},
		"the release left the site alone": {"worker", -80 * time.Second, -time.Hour, 20 * time.Second, true, false},
		"long after the release":          {"worker", time.Hour, time.Second, time.Hour, true, false},
	} {
		v := View{
			Services: []Service{{Name: "web", Stack: "shop", Updated: released.Add(c.changed)}},
			Releases: map[string]api.Release{"shop": {Number: 3, State: api.ReleaseDeployed, Time: released}},
			Findings: combine([]api.Finding{
				problem.CrashLoop.New(c.crashing, api.Finding{Service: c.crashing, Stack: "shop", Since: released.Add(c.crashes)}),
				problem.RouteFailing.New("a.com", api.Finding{Service: "web", Stack: "shop", Since: released.Add(c.errors)}),
			}, nil),
		}
		v.blameReleases()

		f := v.Findings[slices.IndexFunc(v.Findings, problem.RouteFailing.Is)]
		if (f.ExplainedBy != "") != c.isExplained || strings.HasSuffix(f.Cause, "It fails since release 3.") != c.isBlamed {
			t.Errorf("%s: %q is explained by %q", name, f.Cause, f.ExplainedBy)
		}
	}
}
