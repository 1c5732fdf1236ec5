package overview

import (
	"fmt"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/edge/traffic"
)

// routeTraffic sums up a route's recent requests on the hosts that have reported.
func (v View) routeTraffic(route api.RouteStatus) traffic.Summary {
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

// RouteFailure says why a route's visitors are not served, or returns "". A site that was taken down on purpose does not fail.
func (v View) RouteFailure(route api.RouteStatus) (cause string) {
	if route.Shadowed != "" || route.Wanted == 0 || route.Maintenance {
		return ""
	}

	if summary := v.routeTraffic(route); summary.Failing {
		got := "a 5xx status or no answer"
		if summary.Errors == 0 {
			got = "no answer"
		} else if summary.Unanswered == 0 {
			got = "a 5xx status"
		}
		return fmt.Sprintf("%d of the last %d requests for %s got %s.", summary.Errors+summary.Unanswered, summary.Requests, route.Name(), got)
	}

	for _, h := range v.Hosts {
		if !h.IsHeard() || h.Report == nil {
			continue
		}
		if result, fails := h.Report.FailedChecks[route.Host+route.Path]; fails && route.Check != api.CheckOff {
			cause = fmt.Sprintf("A request for %s gets %s.", route.CheckURL(), result)
		}
	}
	if cause != "" && !route.HasCheckPath() {
		cause += " " + api.CheckAdvice
	}
	return cause
}

// findFailingRoutes finds the routes whose visitors get errors, no answer, or a maintenance page.
func findFailingRoutes(v View, add func(api.Finding)) {
	for _, route := range v.Routes {
		f := api.Finding{Cause: v.RouteFailure(route), Service: route.Service, Stack: route.Stack}
		if f.Cause != "" {
			add(problem.RouteFailing.New(route.Name(), f))
		} else if route.Maintenance && route.Shadowed == "" {
			add(problem.RouteMaintenance.New(route.Name(), f))
		}
	}
}
