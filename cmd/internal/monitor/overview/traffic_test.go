package overview

import (
	"context"
	"slices"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/edge/traffic"
)

func TestFailingRouteIsSummedOverHosts(t *testing.T) {
	report := func(requests, errors uint32, ages ...int) Report {
		var samples []traffic.Sample
		for _, age := range ages {
			samples = append(samples, traffic.Sample{Age: age, Requests: requests, Errors: errors})
		}
		return Report{Traffic: map[string][]traffic.Sample{"a.com": samples}}
	}
	failing, busy := report(2, 2, 0, 1, 2), report(100, 0, 0, 1, 2)

	for name, c := range map[string]struct {
		a, b, worker Report
		replicas     int
		want         bool
	}{
		"each host sees a part":  {report(1, 1, 0), report(1, 1, 1), report(1, 1, 2), 1, true},
		"most are served":        {failing, busy, Report{}, 1, false},
		"only a worker says so":  {failing, Report{}, busy, 1, true},
		"the service is stopped": {failing, failing, failing, 0, false},
	} {
		o := (&cluster{status: hosts("a", "b", "c"), report: map[string]Report{"a": c.a, "b": c.b, "c": c.worker}}).overview()
		o.cfg.Workers = func() []string { return []string{"c"} }
		o.cfg.Routes = func(context.Context) ([]api.RouteStatus, error) {
			return []api.RouteStatus{{Route: api.Route{Host: "a.com", Plain: true}, Wanted: c.replicas}}, nil
		}
		if v := o.Look(t.Context()); slices.ContainsFunc(v.Findings, problem.RouteFailing.Is) != c.want {
			t.Errorf("%s: %v", name, v.Findings)
		}
	}
}
