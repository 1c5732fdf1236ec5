package planning

import (
	"net"
	"net/netip"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/schedule"
)

// OpenPorts returns the ports that other machines can reach after the plan. local are the addresses of this host's interfaces.
func (p Plan) OpenPorts(state *State, local func() []netip.Addr) (open []api.OpenPort) {
	for _, st := range p {
		if st.Action == remove {
			continue
		}
		wasOpen := map[object.HostPort]bool{}
		if current := state.Service(st.Spec.Name); current != nil {
			for _, port := range publishedPorts(current.Spec) {
				wasOpen[port] = true
			}
		}

		for _, port := range publishedPorts(st.Spec) {
			if port.Addr.IsLoopback() {
				continue
			}
			open = append(open, api.OpenPort{
				PortConfig:  port.PortConfig,
				Service:     st.Spec.Name,
				Address:     port.Addr,
				Public:      publicAddress(state.Nodes, st.Spec, port, local()),
				New:         !wasOpen[port],
				PrivateOnly: api.IsPrivateOnly(port.PortConfig, port.Addr),
			})
		}
	}
	return open
}

// newPorts returns the ports that a step publishes, and the last successful release did not. An earlier port that another program has
// taken meanwhile must not undo an unrelated update.
func (r *Rollout) newPorts(st Step, service *swarm.Service) (ports []string) {
	if r.IsUndo || !st.IsResponsible() || len(service.Endpoint.Ports) == 0 {
		return nil
	}

	wasPublished := map[string]bool{}
	for _, earlier := range r.EarlierSpecs {
		for _, port := range publishedPorts(earlier.Spec) {
			wasPublished[api.PortName(port.PortConfig)] = true
		}
	}
	for _, port := range service.Endpoint.Ports {
		if name := api.PortName(port); !wasPublished[name] {
			ports = append(ports, name)
		}
	}
	return ports
}

func publishedPorts(spec swarm.ServiceSpec) []object.HostPort {
	ports := object.ParseOptions(spec.TaskTemplate).Ports
	for _, port := range PortsOf(spec) {
		ports = append(ports, object.HostPort{PortConfig: port})
	}
	slices.SortStableFunc(ports, func(a, b object.HostPort) int { return a.PortConfig.Compare(b.PortConfig) })
	return ports
}

// publicAddress returns one of the internet's addresses at which a port is open, if one is known.
func publicAddress(nodes []swarm.Node, spec swarm.ServiceSpec, port object.HostPort, local []netip.Addr) netip.Addr {
	var candidates []netip.Addr
	isOnAllHosts := port.PublishMode == swarm.PortConfigPublishModeIngress
	placement := spec.TaskTemplate.Placement
	for _, n := range nodes {
		if isOnAllHosts || placement == nil || schedule.Meets(placement.Constraints, object.Node{Node: n}) {
			// Behind a cloud's 1:1 NAT, a host advertises the public address, which is on none of its interfaces.
			advertised, _ := netip.ParseAddr(n.Status.Addr)
			candidates = append(candidates, advertised)
		}
	}
	if len(candidates) == len(nodes) {
		candidates = append(candidates, local...)
	}
	if port.Addr.IsValid() {
		candidates = []netip.Addr{port.Addr}
	}

	if public := xslices.Filter(candidates, api.Public); len(public) > 0 {
		return slices.MinFunc(public, netip.Addr.Compare)
	}
	return netip.Addr{}
}

// InterfaceAddresses returns this host's addresses. Hosts that talk over a private network often have a public one as well.
func InterfaceAddresses() (addrs []netip.Addr) {
	all, _ := net.InterfaceAddrs() // the plan names the ports all the same
	for _, a := range all {
		if prefix, err := netip.ParsePrefix(a.String()); err == nil {
			addrs = append(addrs, prefix.Addr())
		}
	}
	return addrs
}
