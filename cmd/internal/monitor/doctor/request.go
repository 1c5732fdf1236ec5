package doctor

import (
	"fmt"
	"net/http"
	"net/netip"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
)

// CheckAnswers returns a finding unless all replicas have answered a request for a route.
func CheckAnswers(r api.RouteStatus, probes []api.ReplicaProbe) []api.Finding {
	var failures []api.ProbeResult
	for _, probe := range probes {
		if probe.Result.Grade(r.Route) <= api.GradeRejected {
			failures = append(failures, probe.Result)
		}
	}
	if len(failures) == 0 {
		return nil
	}

	from := r.Service
	if len(failures) < len(probes) {
		from = fmt.Sprintf("%d of %d replicas of %s", len(failures), len(probes), r.Service)
	}
	result := failures[0]
	f := api.Finding{Service: r.Service, Stack: r.Stack, Cause: fmt.Sprintf("A request for %s gets %s from %s.", r.CheckURL(), result, from)}

	switch {
	case !result.Fails(r.Route): // only the status knows whether it used to do better
		f.Advice = api.RejectedAdvice + " " + api.CheckAdvice
		return []api.Finding{problem.RouteRejects.New(r.Name(), f)}
	case result.Failure == api.ProbeTLS:
		f.Cause = fmt.Sprintf("%s expects TLS on port %d, but the proxies speak plain HTTP to it.", r.Service, r.Port)
		f.Advice = problem.RouteToTLS.Remedy
		return []api.Finding{problem.RouteToTLS.New(r.Name(), f)}
	case result.Loop:
		f.Advice = api.LoopAdvice
		f.Cure = api.LoopCure
		return []api.Finding{problem.RedirectLoop.New(r.Name(), f)}
	case result.Failure == api.ProbeTimeout:
		f.Advice = "A health check would have a replica replaced when it hangs."
	}
	f.Cure = "minictl service logs " + r.Service
	return []api.Finding{problem.RouteFailing.New(r.Name(), f)}
}

// CheckVisit returns a finding unless a visitor's request for a URL, sent to one of the name's addresses, was answered. It assumes
// that CheckAnswers has found nothing.
func (s Site) CheckVisit(url string, addr netip.Addr, result api.ProbeResult) []api.Finding {
	isMaintenancePage := s.Route.Maintenance && result.Status == http.StatusServiceUnavailable
	if !result.Fails(api.Route{}) || isMaintenancePage { // the URL is not that of the route's check
		return nil
	}

	r := s.Route
	f := api.Finding{Service: r.Service, Stack: r.Stack, Cause: fmt.Sprintf("A request for %s at %s gets %s.", url, addr, result)}
	_, isHost := s.Owner(addr)
	switch {
	case !result.Loop:
		f.Cure = "minictl service logs " + r.Service
		return []api.Finding{problem.RouteFailing.New(r.Name(), f)}
	case isHost:
		f.Advice = api.LoopAdvice
		f.Cure = api.LoopCure
	case s.Fronted:
		f.Advice = "Check the redirect rules of the CDN or load balancer. If it asks port 80, it must send X-Forwarded-Proto, " +
			"and all of its addresses must be trusted."
	default:
		f.Advice = "A CDN or load balancer that asks port 80 must send X-Forwarded-Proto, and be trusted. " +
			"If it connects from other addresses than this one, give those."
		f.Cure = "minictl cluster update --trusted-proxy-add " + addr.String()
	}
	return []api.Finding{problem.RedirectLoop.New(r.Name(), f)}
}
