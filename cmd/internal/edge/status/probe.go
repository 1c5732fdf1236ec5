package status

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/httpprobe"
)

// This file tries the addresses that a deploy prints. Each host tries its own, so no firewall or DNS record is involved.
// Only checkFronts uses the public names.

const (
	routeProbeTimeout = 5 * time.Second
	portProbeTimeout  = 2 * time.Second
	// allProbesTimeout limits one api.ProbeRequest. The addresses that are left by then are not tried.
	allProbesTimeout = 8 * time.Second
	parallelProbes   = 8
)

var (
	callProbeRoute = rpc.Call[api.Route, api.ProbeResult]{Name: "stream/probe-route", Callers: rpc.Managers, Idempotent: true}
	callProbePort  = rpc.Call[api.PortProbe, api.ProbeFailure]{Name: "stream/probe-port", Callers: rpc.Managers, Idempotent: true}
)

// Probe tries routes and published ports.
func (b *Backend) Probe(ctx context.Context, request api.ProbeRequest) (api.ProbeResponse, error) {
	all, err := b.Routes(ctx)
	if err != nil {
		return api.ProbeResponse{}, err
	}
	routes := map[string]api.RouteStatus{}
	for _, route := range all {
		if route.Shadowed == "" {
			routes[route.Name()] = route
		}
	}
	hosts := map[string]cluster.NodeID{}
	for _, member := range b.Members() {
		hosts[member.Name] = member.ID
	}

	ctx, cancel := context.WithTimeout(ctx, allProbesTimeout)
	defer cancel()

	response := api.ProbeResponse{
		Routes: make([]*api.ProbeResult, len(request.Routes)),
		Ports:  make([]*api.ProbeFailure, len(request.Ports)),
	}
	var calls errgroup.Group
	calls.SetLimit(parallelProbes)
	calls.Go(func() error {
		response.Findings = checkFronts(ctx, request.Routes, routes)
		return nil
	})
	for i, probe := range request.Routes {
		if route, exists := routes[probe.Route]; exists {
			calls.Go(func() error {
				response.Routes[i] = b.probeProxy(ctx, hosts[probe.Host], route)
				return nil
			})
		}
	}
	for i, probe := range request.Ports {
		calls.Go(func() error {
			if failure, err := callProbePort.Do(ctx, b.Peers, hosts[probe.Host], probe); err == nil {
				response.Ports[i] = &failure
			}
			return nil
		})
	}
	err = calls.Wait()
	return response, err
}

// ProbeRoute requests a route's URL from each of its replicas, without a proxy.
func (b *Backend) ProbeRoute(ctx context.Context, route api.RouteStatus, timeout time.Duration) []api.ReplicaProbe {
	return b.ProbeReplicas(ctx, map[string][]api.Route{route.Service: {route.Route}}, timeout)
}

// probeProxy returns what a host's proxy answers for a route, or nil if the host cannot be asked.
func (b *Backend) probeProxy(ctx context.Context, host cluster.NodeID, route api.RouteStatus) *api.ProbeResult {
	switch {
	case route.Check == api.CheckOff:
		return nil
	case route.HasCheckPath(), route.Maintenance: // the proxy may not pass the request on
		return worstResult(b.ProbeRoute(ctx, route, routeProbeTimeout))
	}

	result, err := callProbeRoute.Do(ctx, b.Peers, host, route.Route)
	if err != nil {
		return nil
	}

	if route.Access.Refuses(result) && route.Port != 0 {
		return worstResult(b.ProbeRoute(ctx, route, routeProbeTimeout)) // the proxy's refusal says nothing about the application
	}

	// Through the proxy, a replica that expects TLS shows only as one of these statuses.
	if result.Status == http.StatusBadRequest || result.Status == http.StatusBadGateway {
		for _, probe := range b.ProbeRoute(ctx, route, routeProbeTimeout) {
			if probe.Result.Failure == api.ProbeTLS {
				return &probe.Result
			}
		}
	}
	return &result
}

// worstResult returns a failed result if there is one, and nil if no replica could be asked.
func worstResult(probes []api.ReplicaProbe) (worst *api.ProbeResult) {
	for _, probe := range probes {
		if worst == nil || probe.Result.Fails(probe.Route) {
			worst = &probe.Result
		}
	}
	return worst
}

// ProbeHandlers returns the handlers with which a host tries its own addresses. self returns the host's record.
func ProbeHandlers(self func() cluster.Node) rpc.Handlers {
	return rpc.Handlers{
		callProbeRoute.Handle(probeOwnProxy),
		callProbePort.Handle(func(ctx context.Context, probe api.PortProbe) (api.ProbeFailure, error) {
			ip := cmp.Or(probe.IP, self().LocalAddr().Addr(), netip.AddrFrom4([4]byte{127, 0, 0, 1}))
			return probeOwnPort(ctx, netip.AddrPortFrom(ip, probe.Port))
		}),
	}
}

func probeOwnProxy(ctx context.Context, route api.Route) (api.ProbeResult, error) {
	ctx, cancel := context.WithTimeout(ctx, routeProbeTimeout)
	defer cancel()

	dial := func(ctx context.Context, address string) (net.Conn, error) {
		_, port, _ := net.SplitHostPort(address)
		return new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort("127.0.0.1", port))
	}
	// The proxy has no certificate for a plain route. A load balancer in front of it may have one.
	mayFollow := func(u *url.URL) bool { return httpprobe.Within(route, u) && (!route.Plain || u.Scheme == "http") }
	return httpprobe.Visit(ctx, dial, httpprobe.URL(route), mayFollow), nil
}

func probeOwnPort(ctx context.Context, to netip.AddrPort) (api.ProbeFailure, error) {
	// With the destination as the source, the kernel refuses any address that is not this host's.
	dialer := net.Dialer{Timeout: portProbeTimeout, LocalAddr: net.TCPAddrFromAddrPort(netip.AddrPortFrom(to.Addr(), 0))}
	conn, err := dialer.DialContext(ctx, "tcp", to.String())
	if errors.Is(err, syscall.EADDRNOTAVAIL) {
		return "", apierror.Invalid("%s is not an address of this host", to.Addr())
	}
	if err != nil {
		return httpprobe.FailureOf(err), nil
	}
	return "", conn.Close()
}
