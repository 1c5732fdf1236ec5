package control

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// The range of automatically assigned ingress ports.
const (
	firstPort = 30000
	lastPort  = 32767
)

// shownEndpoint converts an endpoint to its API form.
func shownEndpoint(e object.Endpoint) swarm.Endpoint {
	shown := swarm.Endpoint{Spec: e.Spec, VirtualIPs: e.VirtualIPs}
	for _, p := range e.Ports {
		shown.Ports = append(shown.Ports, p.APIForm())
	}
	return shown
}

// held returns a service's published ports, both requested and assigned.
func held(s *object.Service) []swarm.PortConfig {
	ports := append(boundPorts(s), shownEndpoint(s.Endpoint).Ports...)
	if s.Spec.EndpointSpec != nil {
		ports = append(ports, s.Spec.EndpointSpec.Ports...)
	}
	return ports
}

// portsFree rejects ports that conflict with other services. An ingress port conflicts with any other use. Host-mode
// ports may be shared, since the tasks can run on different hosts.
func portsFree(ports []swarm.PortConfig, others []*object.Service) error {
	asked := map[port]swarm.PortConfigPublishMode{}
	for _, p := range ports {
		if p.PublishedPort != 0 {
			asked[portOf(p)] = p.PublishMode
		}
	}

	for _, o := range others {
		for _, p := range held(o) {
			mode, wanted := asked[portOf(p)]
			switch {
			case !wanted:
			case p.PublishMode == swarm.PortConfigPublishModeIngress:
				return rpcError(invalidArgument, "port '%d' is already in use by service '%s' (%s) as an ingress port",
					p.PublishedPort, o.Spec.Name, o.ID)
			case mode == swarm.PortConfigPublishModeIngress:
				return rpcError(invalidArgument, "port '%d' is already in use by service '%s' (%s) as a host-published port",
					p.PublishedPort, o.Spec.Name, o.ID)
			}
		}
	}
	return nil
}

// choosePorts assigns numbers to the ingress ports that have none, reusing earlier assignments. The service's options
// have the bound ones.
func choosePorts(ports []swarm.PortConfig, before []api.ServicePort, bound []swarm.PortConfig, others []*object.Service) ([]api.ServicePort, error) {
	taken := map[port]bool{}
	for _, o := range others {
		for _, p := range held(o) {
			taken[portOf(p)] = true
		}
	}
	for _, p := range slices.Concat(ports, bound) {
		taken[portOf(p)] = true
	}

	var out []api.ServicePort
	for _, requested := range ports {
		p := api.ServicePortOf(requested)
		if p.PublishedPort == 0 && p.PublishMode == swarm.PortConfigPublishModeIngress {
			if p.PublishedPort = openPort(p.PortConfig, before, taken); p.PublishedPort == 0 {
				return nil, rpcError(invalidArgument, "all ports from %d to %d are in use", firstPort, lastPort)
			}
			taken[portOf(p.PortConfig)] = true
		}
		out = append(out, p)
	}
	return out, nil
}

// openPort returns the port's previous number, or else the first free one, or 0 if none is left.
func openPort(p swarm.PortConfig, before []api.ServicePort, taken map[port]bool) uint32 {
	for _, b := range before {
		same := b.PortConfig
		same.PublishedPort, same.Name = 0, p.Name // a port keeps its number when it gets another name
		if same == p && b.PublishedPort >= firstPort && b.PublishedPort <= lastPort && !taken[portOf(b.PortConfig)] {
			return b.PublishedPort
		}
	}
	for n := uint32(firstPort); n <= lastPort; n++ {
		if !taken[port{p.Protocol, n}] {
			return n
		}
	}
	return 0
}

// closedPorts returns, by task ID, messages about ingress ports that a host could not open. Docker's API has no field
// for this, so it appears as the error of the service's task on that host, or else of its oldest task.
func (r records) closedPorts(ctx context.Context, tasks []*object.Task) (map[string]string, error) {
	closed, err := object.ClosedPorts(ctx, r.store)
	if err != nil {
		return nil, r.cluster.Explain("read services' ports", err)
	}

	messages := map[string][]string{}
	for _, p := range closed {
		runs := slices.DeleteFunc(slices.Clone(tasks), func(t *object.Task) bool {
			return t.Name != p.Service || !t.Wanted() || t.Ended()
		})
		if len(runs) == 0 {
			continue
		}

		by := slices.MinFunc(runs, object.Older)
		if i := slices.IndexFunc(runs, func(t *object.Task) bool { return t.Node == p.Node }); i >= 0 {
			by = runs[i]
		}

		host := p.Node
		if n, err := r.cluster.NodeInspect(ctx, p.Node); err == nil {
			host = n.Description.Hostname
		}
		messages[by.ID] = append(messages[by.ID], fmt.Sprintf("port %s is not open on %s: %s", p.Port, host, p.Why))
	}

	out := map[string]string{}
	for id, all := range messages {
		out[id] = strings.Join(all, "; ")
	}
	return out, nil
}
