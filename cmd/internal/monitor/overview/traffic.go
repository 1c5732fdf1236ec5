package overview

import (
	"fmt"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/edge/traffic"
)

// RouteTraffic sums up a route's recent requests on the hosts that have reported.
func (v View) RouteTraffic(route api.RouteStatus) traffic.Summary {
	if route.Shadowed != "" || route.Wanted == 0 {
		return traffic.Summary{} // the errors of a service that was stopped on purpose are no problem
	}

	var ofManagers, ofWorkers []traffic.Sample
	for _, h := range v.Hosts {
		if !h.Up() || h.Report == nil || h.Silent != "" {
			continue
		}
		samples := untrusted.First(h.Report.Traffic[route.Host+route.Path], traffic.MaxSamples)
		if h.Worker {
			ofWorkers = append(ofWorkers, samples...)
		} else {
			ofManagers = append(ofManagers, samples...)
		}
	}

	// A worker must not hide the managers' failures by claiming many successes.
	if summary := traffic.Summarize(ofManagers); summary.Failing && len(ofWorkers) > 0 {
		return summary
	}
	return traffic.Summarize(slices.Concat(ofManagers, ofWorkers))
}

// findFailingRoutes finds the routes whose visitors get errors or no answer.
func findFailingRoutes(v View, add func(api.Finding)) {
	for _, route := range v.Routes {
		summary := v.RouteTraffic(route)
		if !summary.Failing {
			continue
		}

		got := "a 5xx status or no answer"
		if summary.Errors == 0 {
			got = "no answer"
		} else if summary.Unanswered == 0 {
			got = "a 5xx status"
		}
		cause := fmt.Sprintf("%d of the last %d requests for %s got %s.", summary.Errors+summary.Unanswered, summary.Requests, route.Name(), got)
		add(problem.RouteFailing.New(route.Name(), api.Finding{Cause: cause, Service: route.Service, Stack: route.Stack}))
	}
}
