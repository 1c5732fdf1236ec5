package composefile

import (
	"cmp"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
	"github.com/moby/moby/client"

	"github.com/minictl/minictl/cmd/internal/api"
)

const (
	overlay = "overlay"

	optionInterface   = "com.docker.network.endpoint.ifname"
	optionHostBinding = "com.docker.network.bridge.host_binding_ipv4"
	optionVNI         = "com.docker.network.driver.overlay.vxlanid_list"
)

// networkTranslator translates the networks, the resolver and the ports of a service.
type networkTranslator struct {
	given   *types.ServiceConfig
	project *Project

	spec   *swarm.ServiceSpec
	run    *runOptions
	needs  *hostNeeds
	app    *Application
	report reporter

	portIndex map[swarm.PortConfig]int // into the spec's ports; see addPort
}

// setNetworks attaches the service, and translates how it resolves names.
func (tr *networkTranslator) setNetworks() {
	on := &tr.spec.TaskTemplate.Networks
	for i, key := range tr.given.NetworksByPriority() {
		*on = append(*on, tr.attach(key, i == 0))
	}

	switch mode := container.NetworkMode(asContainer(tr.given.NetworkMode)); {
	case mode == "", mode.IsContainer(), mode == network.NetworkBridge, mode == network.NetworkDefault:
	case predefined(tr.given.NetworkMode):
		*on = append(*on, swarm.NetworkAttachmentConfig{Target: tr.given.NetworkMode})
	default:
		*on = append(*on, swarm.NetworkAttachmentConfig{Target: tr.given.NetworkMode})
		tr.app.addNetwork(Network{Name: tr.given.NetworkMode, External: true})
	}

	if onHostNetwork(tr.spec) {
		tr.needs.needAnyHost("it uses the host's network")
	}
	if len(tr.given.ExternalLinks) > 0 && len(tr.given.Networks) == 0 {
		tr.report.refuse("external_links", "they need a network of the cluster's that both containers are on: replace network_mode with networks")
	}

	tr.setResolver()
	tr.needProxysHost()
}

func predefined(name string) bool {
	return name == network.NetworkHost || name == network.NetworkNone || name == network.NetworkBridge
}

func onHostNetwork(spec *swarm.ServiceSpec) bool {
	return slices.ContainsFunc(spec.TaskTemplate.Networks, func(n swarm.NetworkAttachmentConfig) bool { return n.Target == network.NetworkHost })
}

// attach returns the service's attachment to one of the project's networks.
func (tr *networkTranslator) attach(key string, first bool) swarm.NetworkAttachmentConfig {
	n, given := tr.project.model.Networks[key], value(tr.given.Networks[key])
	if predefined(n.Name) {
		return swarm.NetworkAttachmentConfig{Target: n.Name}
	}

	switch driver := driverOf(n); {
	case bool(n.External), driver == overlay, driver == "null", predefined(driver): // networkOptions refuses the last two
	case driver == "macvlan", driver == "ipvlan":
		tr.needs.need(true, "its network "+key+" is a "+driver+" network")
	case driver == "cni":
		tr.report.refuse("networks", "services cannot use network %s, since each host has its own CNI networks: use an overlay", key)
	case value(tr.given.Deploy).EndpointMode != string(swarm.ResolutionModeDNSRR): // the daemon can say so only once the network is made
		tr.report.refuse("networks", "a service cannot have a virtual address on network %s of the plugin %s, only on an overlay: "+
			"if the plugin has global scope, set deploy.endpoint_mode: dnsrr, so that the name leads to the replicas", key, driver)
	}

	out := swarm.NetworkAttachmentConfig{Target: n.Name, Aliases: tr.aliases(given), DriverOpts: given.DriverOpts}
	if given.InterfaceName != "" {
		out.DriverOpts = map[string]string{optionInterface: given.InterfaceName}
		maps.Copy(out.DriverOpts, given.DriverOpts)
	}

	if first {
		given.MacAddress = cmp.Or(given.MacAddress, tr.given.MacAddress)
	}
	if e := tr.endpoint(key, given); len(setFields(e)) > 0 {
		if tr.run.endpoints == nil {
			tr.run.endpoints = map[string]*network.EndpointSettings{}
		}
		tr.run.endpoints[n.Name] = e
	}
	return out
}

// aliases returns the names that compose would give the service on a network.
func (tr *networkTranslator) aliases(given types.ServiceNetworkConfig) (names []string) {
	if given.ServiceNameAliasEnabled() {
		names = append(names, tr.given.Name)
	}
	return appendNew(appendNew(names, given.Aliases...), containerName(tr.project, tr.given))
}

// endpoint returns the settings of an attachment that Swarm lacks.
func (tr *networkTranslator) endpoint(key string, given types.ServiceNetworkConfig) *network.EndpointSettings {
	at := func(field string) []string { return []string{"services", tr.given.Name, "networks", key, field} }
	e := &network.EndpointSettings{GwPriority: given.GatewayPriority, Links: tr.links()}

	fixed := network.EndpointIPAMConfig{
		IPv4Address: tr.report.problems.address(at("ipv4_address"), given.Ipv4Address),
		IPv6Address: tr.report.problems.address(at("ipv6_address"), given.Ipv6Address),
	}
	for _, text := range given.LinkLocalIPs {
		fixed.LinkLocalIPs = append(fixed.LinkLocalIPs, tr.report.problems.address(at("link_local_ips"), text))
	}
	if len(setFields(&fixed)) > 0 {
		e.IPAMConfig = &fixed
	}

	if given.MacAddress != "" {
		mac, err := net.ParseMAC(given.MacAddress)
		if err != nil {
			tr.report.problems.refuse(at("mac_address"), "%q is no MAC address such as 02:42:ac:11:00:02", given.MacAddress)
		}
		e.MacAddress = network.HardwareAddr(mac)
	}

	if e.IPAMConfig != nil || given.MacAddress != "" {
		if tr.given.GetScale() > 1 || isGlobal(tr.spec) {
			tr.report.problems.refuse(at("")[:4], "several replicas cannot have one address: leave it out, and use the service's name")
		}
	}
	return e
}

func (tr *networkTranslator) setResolver() {
	h := &tr.run.host
	h.DNSSearch, h.DNSOptions = tr.given.DNSSearch, tr.given.DNSOpts
	for _, text := range tr.given.DNS {
		h.DNS = append(h.DNS, tr.report.problems.address([]string{"services", tr.given.Name, "dns"}, text))
	}

	for name, addresses := range sorted(tr.given.ExtraHosts) {
		for _, address := range addresses {
			tr.run.set("extra_hosts", func() { h.ExtraHosts = append(h.ExtraHosts, name+":"+address) })
			if address == "host-gateway" {
				tr.needs.needAnyHost("it reaches its host as " + name)
				tr.needs.usesGateway = true
			}
		}
	}
}

// addNetworks adds the project's networks that a service uses.
func (t *translation) addNetworks() {
	for key, n := range sorted(t.model.Networks) {
		switch fixed, used := t.fixedAddresses(key); {
		case !used || predefined(n.Name):
		case bool(n.External):
			t.app.addNetwork(Network{Name: n.Name, External: true})
		default:
			ranged := slices.ContainsFunc(n.Ipam.Config, func(pool *types.IPAMPool) bool { return pool.IPRange != "" })
			_, givesLayout := n.Labels[api.LabelOneInterface]
			t.app.addNetwork(Network{Name: n.Name, Options: t.networkOptions(key, n, fixed), ranged: ranged, givesLayout: givesLayout})
		}
	}
}

func (a *Application) addNetwork(n Network) {
	if !slices.ContainsFunc(a.Networks, func(other Network) bool { return other.Name == n.Name }) {
		a.Networks = append(a.Networks, n)
	}
}

// fixedAddresses returns the addresses that services ask for on a network, and whether an active one is on it.
func (t *translation) fixedAddresses(key string) (fixed []netip.Addr, used bool) {
	for name, s := range t.model.AllServices() {
		given, on := s.Networks[key]
		used = used || on && t.services[name] != nil
		for _, text := range []string{value(given).Ipv4Address, value(given).Ipv6Address} {
			if a, err := netip.ParseAddr(text); err == nil {
				fixed = append(fixed, a)
			}
		}
	}
	return fixed, used
}

// driverOf returns the driver that does across hosts what the network's does on one.
func driverOf(n types.NetworkConfig) string {
	if n.Driver == "" || n.Driver == "default" || n.Driver == network.NetworkBridge {
		return overlay
	}
	return n.Driver
}

// isolatingOptions are those of a bridge that close something if they are false, each with what to do instead.
var isolatingOptions = map[string]string{
	"com.docker.network.bridge.enable_icc":           "leave it out, and give each service a network of its own",
	"com.docker.network.bridge.enable_ip_masquerade": "leave it out, and write internal: true to close the way out",
}

func (t *translation) networkOptions(key string, n types.NetworkConfig, fixed []netip.Addr) client.NetworkCreateOptions {
	o := client.NetworkCreateOptions{
		Driver: driverOf(n), Scope: "swarm", Attachable: true, Internal: n.Internal, EnableIPv4: n.EnableIPv4, EnableIPv6: n.EnableIPv6,
		Labels: t.labels(n.Labels), Options: maps.Clone(n.DriverOpts), IPAM: t.ipam(key, n.Ipam, fixed),
	}
	if o.Driver == network.NetworkHost || o.Driver == "null" || o.Driver == network.NetworkNone {
		t.problems.refuse([]string{"networks", key, "driver"}, "no network of this kind can be created: give the services network_mode: host or none")
	}

	if _, given := o.Labels[api.LabelOneInterface]; o.Driver == overlay && !given {
		o.Labels[api.LabelOneInterface] = "true"
	}

	var dropped []string
	for name := range sorted(n.DriverOpts) {
		if o.Driver == overlay && (strings.HasPrefix(name, "com.docker.network.bridge.") || strings.HasPrefix(name, "com.docker.network.host_ipv")) {
			delete(o.Options, name)
			isOn, err := strconv.ParseBool(n.DriverOpts[name])
			if instead := isolatingOptions[name]; instead != "" && err == nil && !isOn {
				t.problems.refuse([]string{"networks", key, "driver_opts"}, "only a bridge has %s, and this network spans all hosts: %s", name, instead)
			} else if name != optionHostBinding { // the ports have it
				dropped = append(dropped, name)
			}
		}
	}
	if len(dropped) > 0 {
		t.app.AddUnapplied("network %s spans all hosts, so it goes without what only a bridge has: leave out %s", key, strings.Join(dropped, ", "))
	}
	return o
}

func (t *translation) ipam(key string, given types.IPAMConfig, fixed []netip.Addr) *network.IPAM {
	if given.Driver == "" && len(given.Config)+len(given.Options) == 0 {
		return nil
	}

	at := []string{"networks", key, "ipam", "config"}
	out := &network.IPAM{Driver: given.Driver, Options: given.Options}
	for _, pool := range given.Config {
		c := network.IPAMConfig{
			Subnet: t.problems.prefix(at, pool.Subnet), IPRange: t.problems.prefix(at, pool.IPRange), Gateway: t.problems.address(at, pool.Gateway),
		}
		if !c.IPRange.IsValid() {
			c.IPRange = rangeAround(c.Subnet, fixed)
		}

		if len(pool.AuxiliaryAddresses) > 0 {
			c.AuxAddress = map[string]netip.Addr{}
		}
		for name, text := range pool.AuxiliaryAddresses {
			c.AuxAddress[name] = t.problems.address(at, text)
		}
		out.Config = append(out.Config, c)
	}
	return out
}

// rangeAround returns the largest part of a subnet that has none of the fixed addresses, or nothing if none is in the subnet.
// Services take addresses of their own when they are created, which must not be those that a later one asks for.
func rangeAround(subnet netip.Prefix, fixed []netip.Addr) netip.Prefix {
	if !slices.ContainsFunc(fixed, subnet.Contains) {
		return netip.Prefix{}
	}

	for queue := []netip.Prefix{subnet.Masked()}; len(queue) > 0; queue = queue[1:] {
		p := queue[0]
		if !slices.ContainsFunc(fixed, p.Contains) {
			return p
		}
		if !p.IsSingleIP() {
			bytes := p.Addr().AsSlice()
			bytes[p.Bits()/8] |= 0x80 >> (p.Bits() % 8)
			upper, _ := netip.AddrFromSlice(bytes)
			queue = append(queue, netip.PrefixFrom(upper, p.Bits()+1), netip.PrefixFrom(p.Addr(), p.Bits()+1))
		}
	}
	return netip.Prefix{}
}

// address parses an optional address.
func (l *problemList) address(key []string, text string) netip.Addr {
	a, err := netip.ParseAddr(text)
	if err != nil && text != "" {
		l.refuse(key, "%q is no IP address", text)
	}
	return a
}

// prefix parses an optional subnet.
func (l *problemList) prefix(key []string, text string) netip.Prefix {
	p, err := netip.ParsePrefix(text)
	if err != nil && text != "" {
		l.refuse(key, "%q is not a subnet such as 10.5.0.0/24", text)
	}
	return p.Masked()
}

// IPAMAround returns settings with the subnets of another network, in which no service takes one of the fixed addresses.
func IPAMAround(pools []network.IPAMConfig, fixed []network.EndpointIPAMConfig) *network.IPAM {
	var addresses []netip.Addr
	for _, given := range fixed {
		addresses = append(addresses, given.IPv4Address, given.IPv6Address)
	}

	out := &network.IPAM{Config: slices.Clone(pools)}
	for i, pool := range out.Config {
		if !pool.IPRange.IsValid() {
			out.Config[i].IPRange = rangeAround(pool.Subnet, addresses)
		}
	}
	return out
}
