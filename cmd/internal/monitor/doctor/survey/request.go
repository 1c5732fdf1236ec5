package survey

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/httpprobe"
	"github.com/minictl/minictl/cmd/internal/edge/frontcheck"
	"github.com/minictl/minictl/cmd/internal/monitor/doctor"
)

// requestTimeout limits a request to an application, with its redirects.
const requestTimeout = 10 * time.Second

// checkAnswers requests a route's URL from each of its replicas. It returns false if one has failed.
func (t *tracer) checkAnswers(ctx context.Context, route api.RouteStatus) bool {
	const what = "request to each replica"
	if route.Check == api.CheckOff {
		t.skip(what, "the route has check=off")
		return true
	}
	probes := t.s.edge.ProbeRoute(ctx, route, requestTimeout)
	if len(probes) == 0 {
		t.skip(what, "their hosts do not respond")
		return true
	}
	return t.step(what, probes[0].Result.String(), doctor.CheckAnswers(route, probes))
}

// checkSites requests one route of each service from its replicas. The status may be a minute behind.
func (t *tracer) checkSites(ctx context.Context) {
	const what = "sites"
	if t.s.edge == nil {
		return
	}
	routes, _ := t.s.edge.Routes(ctx) // the status reports an unreadable store
	routes = firstRouteOfEachService(routes)

	probes := make([][]api.ReplicaProbe, len(routes))
	var requests sync.WaitGroup
	for i, route := range routes {
		requests.Go(func() { probes[i] = t.s.edge.ProbeRoute(ctx, route, requestTimeout) })
	}
	requests.Wait()

	var findings []api.Finding
	asked := 0
	for i, route := range routes {
		findings = append(findings, doctor.CheckAnswers(route, probes[i])...)
		if len(probes[i]) > 0 {
			asked++
		}
	}
	if asked > 0 {
		t.step(what, fmt.Sprintf("%d of %d answer", asked, len(routes)), findings)
	}
}

// firstRouteOfEachService passes over the routes that lead to no replica.
func firstRouteOfEachService(all []api.RouteStatus) (first []api.RouteStatus) {
	seen := map[string]bool{}
	for _, route := range all {
		hasReplica := route.Redirect == "" && route.Shadowed == "" && route.Ready > 0
		if hasReplica && route.Check != api.CheckOff && !route.Maintenance && !seen[route.Service] {
			seen[route.Service] = true
			first = append(first, route)
		}
	}
	return first
}

// checkVisit requests an address as a visitor would, at addr. It follows redirects only to the cluster's routes.
func (t *tracer) checkVisit(ctx context.Context, site doctor.Site, at doctor.Address, addr netip.Addr, routes []api.RouteStatus) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	dial := func(ctx context.Context, address string) (net.Conn, error) {
		if host, port, _ := net.SplitHostPort(address); strings.EqualFold(host, at.Host) {
			address = net.JoinHostPort(addr.String(), port)
		}
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}
	isRouted := func(u *url.URL) bool {
		_, found := doctor.RouteOf(doctor.Address{Host: strings.ToLower(u.Hostname()), Path: u.Path}, routes)
		return found && u.Port() == ""
	}

	target := api.Route{Host: at.Host, Path: at.Path, Plain: site.Route.Plain}
	result := httpprobe.Visit(ctx, dial, target.URL(), isRouted)

	frontCtx, cancelFront := context.WithTimeout(ctx, handshakeTime)
	defer cancelFront()
	findings := frontcheck.Check(frontCtx, dial, target)
	if !slices.ContainsFunc(findings, isError) { // such an error is the cause of the visit's failure
		findings = append(findings, site.CheckVisit(target.URL(), addr, result)...)
	}

	answer := result.String()
	if site.Route.Access.Refuses(result) {
		answer += ", since the route is restricted"
	} else if site.Route.Maintenance {
		answer += ", since the route is in maintenance"
	}
	t.step("request as a visitor", answer, findings)
}
