package ports

import (
	"net/netip"
	"os"
	"slices"
	"strconv"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/firewall"
	"github.com/minictl/minictl/runtime/container"
)

// Map returns a container's exposed and published ports in docker's form.
func (ps *Ports) Map(s *container.Spec, st *state.Status) network.PortMap {
	out := network.PortMap{}
	for p := range s.Config.ExposedPorts {
		out[p] = nil
	}

	for _, ep := range st.Endpoints {
		for _, m := range ep.Ports {
			p, _ := network.PortFrom(m.ContainerPort, network.IPProtocol(m.Proto))
			out[p] = append(out[p], ps.bindings(&ep, m)...)
		}
	}

	// Clients assume that the first binding is IPv4, whatever the order of the endpoints.
	if slices.ContainsFunc(st.Endpoints, func(ep state.Endpoint) bool { return ep.PortFamily != 0 }) {
		for _, bindings := range out {
			slices.SortStableFunc(bindings, func(a, b network.PortBinding) int { return a.HostIP.BitLen() - b.HostIP.BitLen() })
		}
	}
	return out
}

// ServiceBindings returns a service's port as docker shows a container's port that is published on all addresses.
func (ps *Ports) ServiceBindings(p state.ServicePort) []network.PortBinding {
	hostPort := strconv.Itoa(int(p.Published))
	var out []network.PortBinding
	if p.Family.Has(false) {
		out = append(out, network.PortBinding{HostIP: netip.IPv4Unspecified(), HostPort: hostPort})
	}
	if p.Family == netdriver.IPv6 || p.Family.Has(true) && ps.cfg.Relayed && p.Proto != "sctp" && hostHasIPv6() {
		out = append(out, network.PortBinding{HostIP: netip.IPv6Unspecified(), HostPort: hostPort})
	}
	return out
}

// bindings returns a port mapping's bindings as docker shows them. A port that is reached directly at the container's
// address, as in routed mode, has no host port.
func (ps *Ports) bindings(ep *state.Endpoint, m netdriver.PortMapping) []network.PortBinding {
	n := ps.cfg.Catalog.LocalByID(ep.NetworkID)

	var out []network.PortBinding
	for _, ip := range ps.hostAddresses(ep, m) {
		v6 := ip.Unmap().Is6()
		routed := n != nil && n.GatewayMode(v6 && ep.Address6.IsValid()) == firewall.Routed
		switch {
		case !ep.Publishes(v6):
		case m.HostPort != 0 && !routed:
			out = append(out, network.PortBinding{HostIP: ip, HostPort: strconv.Itoa(int(m.HostPort))})
		case !v6:
			out = append(out, network.PortBinding{HostIP: netip.IPv4Unspecified()})
		case ep.Address6.IsValid():
			out = append(out, network.PortBinding{HostIP: netip.IPv6Unspecified()})
		}
	}
	return out
}

// hostAddresses returns a mapping's address. A port on all addresses has one for each family that reaches it.
func (ps *Ports) hostAddresses(ep *state.Endpoint, m netdriver.PortMapping) []netip.Addr {
	if m.HostIP.IsValid() {
		return []netip.Addr{m.HostIP}
	}
	var out []netip.Addr
	if ep.Address.IsValid() {
		out = append(out, netip.IPv4Unspecified())
	}
	if ps.reachedByIPv6(ep, m) {
		out = append(out, netip.IPv6Unspecified())
	}
	return out
}

// reachedByIPv6 reports whether a port published on all addresses answers over IPv6.
// It does if the endpoint has an IPv6 address, or through the daemon's relay for a bridge on a host with IPv6.
func (ps *Ports) reachedByIPv6(ep *state.Endpoint, m netdriver.PortMapping) bool {
	return ep.Address6.IsValid() || ep.Driver == netdriver.TypeBridge && ps.cfg.Relayed && m.Proto != "sctp" && hostHasIPv6()
}

// hostHasIPv6 reports whether any interface of the host, loopback included, has an IPv6 address.
func hostHasIPv6() bool {
	b, err := os.ReadFile("/proc/net/if_inet6")
	return err == nil && len(b) > 0
}
