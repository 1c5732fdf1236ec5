package engine

import (
	"maps"
	"net/netip"
	"slices"
	"strconv"

	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/runtime/container"
)

// A service's published ports are open on every host, and belong to no container. Under docker compose they are the container's
// own, and tools look for them there. So the API shows them on a compose service's containers. They are never part of a
// container's spec, which would make the engine bind them.

// WithServicePorts returns the Inspector for the API's clients. The daemon's own parts use the plain one, since they would take
// a service's ports for the container's.
func (in *Inspector) WithServicePorts() *Inspector {
	forClients := *in
	forClients.showsServicePorts = true
	return &forClients
}

// servicePorts returns the ports of its service that are shown on a container.
func (in *Inspector) servicePorts(s *container.Spec, st *state.Status) []state.ServicePort {
	if !in.showsServicePorts || !object.IsComposeReplica(s.Name, s.Config.Labels) {
		return nil
	}
	if st.Serves != nil { // during an update, the service may have other ports already
		return st.Serves.Ports
	}
	if service := in.directory.Record(s.Config.Labels[object.LabelService]); service != nil {
		return state.ServicePorts(service.Endpoint.Ports)
	}
	return nil
}

// portMap returns a container's ports, with the bindings that are open.
func (in *Inspector) portMap(s *container.Spec, st *state.Status) network.PortMap {
	ports := in.ports.Map(s, st)
	if !st.Running() {
		return ports
	}

	for _, p := range in.servicePorts(s, st) {
		target := p.TargetPort()
		ports[target] = append(ports[target], in.ports.ServiceBindings(p)...)
	}
	return ports
}

// requestServicePorts makes a description say that the container has asked for the ports.
func requestServicePorts(r *mobycontainer.InspectResponse, ports []state.ServicePort) {
	if len(ports) == 0 {
		return
	}

	// The description shares both configurations with the container's spec.
	config, host := *r.Config, *r.HostConfig
	config.ExposedPorts, host.PortBindings = network.PortSet{}, network.PortMap{}
	maps.Copy(config.ExposedPorts, r.Config.ExposedPorts)
	maps.Copy(host.PortBindings, r.HostConfig.PortBindings)

	for _, p := range ports {
		target := p.TargetPort()
		config.ExposedPorts[target] = struct{}{}
		binding := network.PortBinding{HostPort: strconv.Itoa(int(p.Published))}
		switch p.Family {
		case netdriver.IPv4:
			binding.HostIP = netip.IPv4Unspecified()
		case netdriver.IPv6:
			binding.HostIP = netip.IPv6Unspecified()
		}
		host.PortBindings[target] = append(slices.Clone(host.PortBindings[target]), binding)
	}
	r.Config, r.HostConfig = &config, &host
}
