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
func (tr *networkTranslator) setPorts() {
	tr.spec.EndpointSpec = &swarm.EndpointSpec{Mode: swarm.ResolutionMode(cmp.Or(value(tr.given.Deploy).EndpointMode, "vip"))}
	if mode := tr.spec.EndpointSpec.Mode; mode != swarm.ResolutionModeVIP && mode != swarm.ResolutionModeDNSRR {
		tr.report.refuse("deploy.endpoint_mode", "%q is unknown: choose vip or dnsrr", mode)
	}

	for _, text := range tr.given.Expose {
		ports, err := network.ParsePortRange(text)
		if err != nil {
			tr.report.refuse("expose", "%q is not a port such as 80, 53/udp or 8000-8010", text)
			continue
		}
		for p := range ports.All() {
			tr.run.expose(p)
		}
	}

	switch {
	case len(tr.given.Ports) == 0:
	case onHostNetwork(tr.spec):
		tr.report.note("%s uses the host's network, where it opens its ports itself: its ports key has no effect, as in compose", tr.given.Name)
	case tr.given.NetworkMode == network.NetworkNone:
		tr.report.note("%s has no network: its ports key has no effect, as in compose", tr.given.Name)
	case container.NetworkMode(asContainer(tr.given.NetworkMode)).IsContainer():
		tr.report.refuse("ports", "the network belongs to %s: publish the ports there", tr.given.NetworkMode)
	default:
		for _, p := range tr.given.Ports {
			tr.publish(p)
		}
	}
}

func (tr *networkTranslator) publish(p types.ServicePortConfig) {
	protocol := network.IPProtocol(strings.ToLower(cmp.Or(p.Protocol, "tcp")))
	target, err := network.ParsePort(fmt.Sprintf("%d/%s", p.Target, protocol))
	published, rangeErr := network.ParsePortRange(cmp.Or(p.Published, "0"))
	if err != nil || rangeErr != nil || p.Target == 0 || !slices.Contains([]network.IPProtocol{network.TCP, network.UDP, network.SCTP}, protocol) {
		tr.report.refuse("ports", "%s:%d/%s is not valid: ports are 1 to 65535, over tcp, udp or sctp", p.Published, p.Target, protocol)
		return
	}

	// A port on one address is never a service's port, which would open on all addresses of all hosts.
	address := tr.report.problems.address([]string{"services", tr.given.Name, "ports"}, strings.Trim(cmp.Or(p.HostIP, tr.defaultAddress()), "[]"))
	if address.IsValid() && !address.IsUnspecified() {
		tr.bind(target, address, p.Published)
		if tr.given.GetScale() > 1 && !isPlaced(tr.given, tr.spec) && published.Start() != 0 && published.Start() == published.End() {
			tr.report.refuse("ports", "several replicas cannot all have %s: leave out the address, or give a range of ports",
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
		tr.needs.need(tr.given.GetScale() == 1, fmt.Sprintf("its port %d has mode: host", p.Target))
		tr.needs.exclusive = true
	case out.PublishMode != swarm.PortConfigPublishModeIngress:
		tr.report.refuse("ports", "the mode %q is unknown: choose ingress or host", p.Mode)
	case tr.spec.EndpointSpec.Mode == swarm.ResolutionModeDNSRR:
		tr.report.refuse("ports", "endpoint_mode: dnsrr has no ports on all hosts: leave that out, or give the port mode: host")
	}

	if address.IsValid() && p.HostIP != "" && !publishesBothFamilies(tr.given, p) {
		tr.app.AddUnapplied("port %s of %s is open over IPv4 and IPv6, not on %s alone: leave out the address, or give one of the host's own",
			cmp.Or(p.Published, target.String()), tr.given.Name, address)
	}
	if published.Start() != published.End() {
		tr.report.note("%s gets port %d of the range %s: one port leads to all replicas", tr.given.Name, published.Start(), p.Published)
	}
	if proxyOf(tr.given) != "" { // proxies look for the container's exposed port
		tr.run.expose(target)
	}
	tr.spec.EndpointSpec.Ports = appendNew(tr.spec.EndpointSpec.Ports, out)
}

// publishesBothFamilies reports whether the files ask for a port on all IPv4 addresses, and on all IPv6 addresses.
func publishesBothFamilies(given *types.ServiceConfig, p types.ServicePortConfig) bool {
	return slices.ContainsFunc(given.Ports, func(o types.ServicePortConfig) bool {
		a, err := netip.ParseAddr(strings.Trim(o.HostIP, "[]"))
		other := o.HostIP == "" || err == nil && a.IsUnspecified() && a.Is6() != strings.Contains(p.HostIP, ":")
		return other && o.Published == p.Published && o.Protocol == p.Protocol
	})
}

// defaultAddress returns the address that the service's networks give to ports without one.
func (tr *networkTranslator) defaultAddress() (address string) {
	for _, key := range tr.given.NetworksByPriority() {
		address = cmp.Or(address, tr.project.model.Networks[key].DriverOpts[optionHostBinding])
	}
	return address
}

// bind publishes a port on one address of the replica's host.
func (tr *networkTranslator) bind(target network.Port, address netip.Addr, published string) {
	if tr.run.host.PortBindings == nil {
		tr.run.host.PortBindings = network.PortMap{}
	}
	tr.run.host.PortBindings[target] = append(tr.run.host.PortBindings[target], network.PortBinding{HostIP: address, HostPort: published})

	tr.run.expose(target)
	tr.needs.need(true, "it has a port on "+address.String())
	tr.needs.exclusive = true
}
