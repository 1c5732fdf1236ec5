package composefile

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
)

// setPorts publishes and exposes the service's ports.
func (s *service) setPorts() {
	s.spec.EndpointSpec = &swarm.EndpointSpec{Mode: swarm.ResolutionMode(cmp.Or(s.deploy().EndpointMode, "vip"))}
	if mode := s.spec.EndpointSpec.Mode; mode != swarm.ResolutionModeVIP && mode != swarm.ResolutionModeDNSRR {
		s.refuse("deploy.endpoint_mode", "%q is unknown: choose vip or dnsrr", mode)
	}

	for _, text := range s.Expose {
		ports, err := network.ParsePortRange(text)
		if err != nil {
			s.refuse("expose", "%q is not a port such as 80, 53/udp or 8000-8010", text)
			continue
		}
		for p := range ports.All() {
			s.expose(p)
		}
	}

	switch {
	case len(s.Ports) == 0:
	case s.onHostNetwork():
		s.note("%s uses the host's network, where it opens its ports itself: its ports key has no effect, as in compose", s.Name)
	case s.NetworkMode == network.NetworkNone:
		s.note("%s has no network: its ports key has no effect, as in compose", s.Name)
	case container.NetworkMode(asContainer(s.NetworkMode)).IsContainer():
		s.refuse("ports", "the network belongs to %s: publish the ports there", s.NetworkMode)
	default:
		for _, p := range s.Ports {
			s.publish(p)
		}
	}
}

func (s *service) expose(p network.Port) {
	if s.config.ExposedPorts == nil {
		s.config.ExposedPorts = network.PortSet{}
	}
	s.config.ExposedPorts[p] = struct{}{}
}

func (s *service) publish(p types.ServicePortConfig) {
	protocol := network.IPProtocol(strings.ToLower(cmp.Or(p.Protocol, "tcp")))
	target, err := network.ParsePort(fmt.Sprintf("%d/%s", p.Target, protocol))
	published, rangeErr := network.ParsePortRange(cmp.Or(p.Published, "0"))
	if err != nil || rangeErr != nil || p.Target == 0 || !slices.Contains([]network.IPProtocol{network.TCP, network.UDP, network.SCTP}, protocol) {
		s.refuse("ports", "%s:%d/%s is not valid: ports are 1 to 65535, over tcp, udp or sctp", p.Published, p.Target, protocol)
		return
	}

	// A port on one address is never a service's port, which would open on all addresses of all hosts.
	address := s.t.address([]string{"services", s.Name, "ports"}, strings.Trim(cmp.Or(p.HostIP, s.defaultAddress()), "[]"))
	if address.IsValid() && !address.IsUnspecified() {
		s.bind(target, address, p.Published)
		if s.GetScale() > 1 && !s.placed() && published.Start() != 0 && published.Start() == published.End() {
			s.refuse("ports", "several replicas cannot all have %s: leave out the address, or give a range of ports",
				netip.AddrPortFrom(address, published.Start()))
		}
		return
	}

	out := swarm.PortConfig{
		Name: p.Name, Protocol: protocol, TargetPort: p.Target, PublishedPort: uint32(published.Start()),
		PublishMode: swarm.PortConfigPublishMode(cmp.Or(p.Mode, "ingress")),
	}
	switch {
	case out.PublishMode == swarm.PortConfigPublishModeHost:
		s.need(s.GetScale() == 1, fmt.Sprintf("its port %d has mode: host", p.Target))
		s.exclusive = true
	case out.PublishMode != swarm.PortConfigPublishModeIngress:
		s.refuse("ports", "the mode %q is unknown: choose ingress or host", p.Mode)
	case s.spec.EndpointSpec.Mode == swarm.ResolutionModeDNSRR:
		s.refuse("ports", "endpoint_mode: dnsrr has no ports on all hosts: leave that out, or give the port mode: host")
	}

	if address.IsValid() && p.HostIP != "" && !s.publishesBothFamilies(p) {
		s.t.app.AddUnapplied("port %s of %s is open over IPv4 and IPv6, not on %s alone: leave out the address, or give one of the host's own",
			cmp.Or(p.Published, target.String()), s.Name, address)
	}
	if published.Start() != published.End() {
		s.note("%s gets port %d of the range %s: one port leads to all replicas", s.Name, published.Start(), p.Published)
	}
	if s.proxy() != "" { // proxies look for the container's exposed port
		s.expose(target)
	}
	s.spec.EndpointSpec.Ports = appendNew(s.spec.EndpointSpec.Ports, out)
}

// publishesBothFamilies reports whether the files ask for a port on all IPv4 addresses, and on all IPv6 addresses.
func (s *service) publishesBothFamilies(p types.ServicePortConfig) bool {
	return slices.ContainsFunc(s.Ports, func(o types.ServicePortConfig) bool {
		a, err := netip.ParseAddr(strings.Trim(o.HostIP, "[]"))
		other := o.HostIP == "" || err == nil && a.IsUnspecified() && a.Is6() != strings.Contains(p.HostIP, ":")
		return other && o.Published == p.Published && o.Protocol == p.Protocol
	})
}

// defaultAddress returns the address that the service's networks give to ports without one.
func (s *service) defaultAddress() (address string) {
	for _, key := range s.NetworksByPriority() {
		address = cmp.Or(address, s.t.model.Networks[key].DriverOpts[optionHostBinding])
	}
	return address
}

// bind publishes a port on one address of the replica's host.
func (s *service) bind(target network.Port, address netip.Addr, published string) {
	if s.host.PortBindings == nil {
		s.host.PortBindings = network.PortMap{}
	}
	s.host.PortBindings[target] = append(s.host.PortBindings[target], network.PortBinding{HostIP: address, HostPort: published})

	s.expose(target)
	s.need(true, "it has a port on "+address.String())
	s.exclusive = true
}
