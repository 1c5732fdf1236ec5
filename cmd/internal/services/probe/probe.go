// Package probe asks replicas for their routes' URLs. A replica's own host sends the request from inside the container's network
// namespace, so a probe needs neither a proxy nor a certificate, and reaches a replica that gets no visitors yet.
package probe

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/httpprobe"
	"github.com/minictl/minictl/netdriver/nl"
)

// Call has a host probe one of its replicas.
var Call = rpc.Call[Request, Response]{Name: "stream/probe-replica", Callers: rpc.Managers, Idempotent: true}

// Request names a replica's container, and the routes to request from it.
type Request struct {
	Container string
	Routes    []api.Route
	Timeout   time.Duration
}

// Response has one result for each route of a Request.
type Response struct {
	Results []api.ProbeResult
	Healthy bool
}

// Probes pairs the results with the routes that were requested from a task. It returns nil if they do not match.
func (r Response) Probes(taskID string, routes []api.Route) (probes []api.ReplicaProbe) {
	if len(r.Results) != len(routes) {
		return nil
	}
	for i, route := range routes {
		probes = append(probes, api.ReplicaProbe{Route: route, Task: taskID, Healthy: r.Healthy, Result: r.Results[i]})
	}
	return probes
}

// Host probes the replicas on this host.
type Host struct {
	Inspect func(ctx context.Context, containerID string, size bool) (container.InspectResponse, error)
	// EdgeAddress returns the address at which the proxies reach a container.
	EdgeAddress func(containerID string) netip.Addr
}

// Probe answers Call.
func (h Host) Probe(ctx context.Context, request Request) (Response, error) {
	c, err := h.Inspect(ctx, request.Container, false)
	if err != nil {
		return Response{}, err
	}
	addr := h.EdgeAddress(c.ID)
	if !c.State.Running || !addr.IsValid() {
		return Response{}, apierror.Conflict("container %s is not connected to the proxies", c.ID)
	}

	ctx, cancel := context.WithTimeout(ctx, request.Timeout)
	defer cancel()

	results := make([]api.ProbeResult, len(request.Routes))
	var requests sync.WaitGroup
	for i, route := range request.Routes {
		dial := dialInside(c.State.Pid, netip.AddrPortFrom(addr, route.Port), request.Timeout)
		requests.Go(func() { results[i] = httpprobe.Replica(ctx, dial, route) })
	}
	requests.Wait()
	return Response{Results: results, Healthy: c.State.Health != nil && c.State.Health.Status == container.Healthy}, nil
}

// dialInside connects to one address from a process's network namespace, whatever the request's URL says.
func dialInside(pid int, to netip.AddrPort, timeout time.Duration) httpprobe.DialFunc {
	dialer := net.Dialer{Timeout: timeout}
	return func(ctx context.Context, _ string) (conn net.Conn, err error) {
		err = nl.Enter(fmt.Sprintf("/proc/%d/ns/net", pid), func() (err error) {
			conn, err = dialer.DialContext(ctx, "tcp", to.String())
			return err
		})
		return conn, err
	}
}
