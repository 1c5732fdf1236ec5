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

	"github.com/minictl/minictl/cmd/internal/api"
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
		tr.portIndex = map[swarm.PortConfig]int{}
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
	wildcards := api.WildcardOf(address)
	if address.IsValid() && wildcards.IsZero() {
		tr.bind(target, address, p.Published)
		if tr.given.GetScale() > 1 && !isPlaced(tr.given, tr.spec) && published.Start() != 0 && published.Start() == published.End() {
			tr.report.refuse("ports", "several replicas cannot all have %s: leave out the address, or give a range of ports",
				netip.AddrPortFrom(address, published.Start()))
		}
		return
	}

	if p.HostIP == "" && wildcards.IPv4 { // as a network's default, docker takes 0.0.0.0 for both families
		wildcards = api.PortWildcards{}
	}

	out := swarm.PortConfig{
		Name: p.Name, Protocol: protocol, TargetPort: p.Target, PublishedPort: uint32(published.Start()),
		PublishMode: swarm.PortConfigPublishMode(cmp.Or(p.Mode, "ingress")),
	}
	switch {
	case out.PublishMode == swarm.PortConfigPublishModeHost:
		tr.needs.need(tr.given.GetScale() == 1, fmt.Sprintf("its port %d has mode: host", p.Target))
	case out.PublishMode != swarm.PortConfigPublishModeIngress:
		tr.report.refuse("ports", "the mode %q is unknown: choose ingress or host", p.Mode)
	case tr.spec.EndpointSpec.Mode == swarm.ResolutionModeDNSRR:
		tr.report.refuse("ports", "endpoint_mode: dnsrr has no ports on all hosts: leave that out, or give the port mode: host")
	}

	if published.Start() != published.End() {
		tr.report.note("%s gets port %d of the range %s: one port leads to all replicas", tr.given.Name, published.Start(), p.Published)
	}
	if proxyOf(tr.given) != "" { // proxies look for the container's exposed port
		tr.run.expose(target)
	}
	tr.addPort(out, wildcards)
}

// addPort adds a port of the service. One that the files list for each IP family becomes one port.
func (tr *networkTranslator) addPort(port swarm.PortConfig, wildcards api.PortWildcards) {
	endpoint := tr.spec.EndpointSpec
	key := port
	if port.PublishedPort != 0 { // only ports without a number differ by their names
		key.Name = ""
	}
	i, isListed := tr.portIndex[key]
	if !isListed {
		tr.portIndex[key] = len(endpoint.Ports)
		endpoint.Ports = append(endpoint.Ports, api.WithPortWildcards(port, wildcards))
		return
	}
	endpoint.Ports[i] = api.WithPortWildcards(endpoint.Ports[i], wildcards.Merge(api.PortWildcardsOf(endpoint.Ports[i])))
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
}
