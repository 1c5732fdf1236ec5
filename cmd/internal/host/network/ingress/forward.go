package ingress

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/firewall"
	"github.com/minictl/minictl/netdriver/mesh"
	"github.com/minictl/minictl/netdriver/portmap"
)

// RecordsChanged updates the forwarding if networks includes the ingress network.
func (in *Ingress) RecordsChanged(ctx context.Context, networks []string) error {
	if ep := in.endpoint.Load(); ep == nil || !slices.Contains(networks, ep.NetworkID) {
		return nil
	}
	return in.Forward(ctx)
}

// Forward distributes the ports over the tasks that are known now. It does nothing before the first port is open.
func (in *Ingress) Forward(ctx context.Context) error {
	if !in.serving() {
		return nil
	}
	wanted, err := in.servicePorts(ctx)
	if err != nil {
		return err
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.forward(ctx, wanted)
}

// forward is Forward with in.mu held.
func (in *Ingress) forward(ctx context.Context, wanted map[openPort]wantedPort) error {
	if !in.serving() {
		return nil
	}

	here := in.portTargets(true)
	ports := map[openPort]*mesh.Port{}
	for p, want := range wanted {
		ports[p] = &mesh.Port{
			Proto: p.proto, Port: p.port, Here: here[p], Taken: in.ports[p].taken != "", Family: want.family, PrivateOnly: want.privateOnly,
		}
	}

	w := mesh.Spec{Interface: Link}
	if !in.Hidden().IsValid() {
		if err := in.addNetwork(ctx, &w, ports); err != nil {
			return err
		}
	}

	for _, p := range sortedPorts(ports) {
		w.Ports = append(w.Ports, *ports[p])
	}
	return errors.Join(in.cfg.Mesh.Set(ctx, w), in.relayPorts(w.Ports))
}

// addNetwork adds the hosts on the network to a spec, and their tasks to the ports. The host must have an endpoint.
func (in *Ingress) addNetwork(ctx context.Context, w *mesh.Spec, ports map[openPort]*mesh.Port) error {
	ep := in.endpoint.Load()
	n, err := in.findNetwork(ctx, false)
	if err != nil {
		return err
	}

	w.Self = mesh.Host{Addresses: state.Addrs(ep.Addresses()), MAC: ep.HardwareAddr()}
	for _, s := range n.Subnets {
		w.Subnets = append(w.Subnets, s.Prefix)
	}

	if s, ok := in.cfg.Networks.Drivers.Driver(n).(netdriver.Sizer); ok {
		if w.MTU, err = s.MTU(n.ForDriver()); err != nil {
			return err
		}
	}

	self, sources := in.cfg.Cluster.Self().ID, sourcesOf(in.cfg.Cluster.Members())
	for _, r := range in.cfg.Records.Records(n.ID) {
		mac, err := net.ParseMAC(r.MAC)
		if r.Owner == self || err != nil {
			continue
		}
		host := mesh.Host{Addresses: state.Addrs(r.Addresses()), MAC: mac, Own: sources[r.Owner]}
		w.Others = append(w.Others, host)
		for _, c := range r.Ports {
			if p := ports[openPort{c.Proto, c.Port}]; p != nil && r.Alive {
				p.Others = append(p.Others, mesh.Count{Host: host.Addresses[0], Four: c.Four, Six: c.Six})
			}
		}
	}
	return nil
}

// sourcesOf returns the source addresses of connections from each member's programs and containers.
func sourcesOf(members []cluster.Member) map[cluster.NodeID][]netip.Addr {
	sources := map[cluster.NodeID][]netip.Addr{}
	for _, m := range members {
		own := []netip.Addr{m.DataPath, m.Addr.Addr(), m.LocalDataPath(), m.LocalAddr().Addr()}
		sources[m.ID] = slices.DeleteFunc(own, func(a netip.Addr) bool { return !a.IsValid() })
	}
	return sources
}

// relayPorts proxies the connections that no rule can forward: from ::1, over IPv6 to containers without it, and broadcasts.
func (in *Ingress) relayPorts(ports []mesh.Port) error {
	if !in.cfg.Relayed {
		return nil
	}

	var targets []portmap.Target
	for _, p := range ports {
		hasTargets := len(p.Here)+len(p.Others) > 0
		// All hosts on a LAN hear a broadcast, and a replica should get it only once.
		broadcasts := p.Proto == "udp" && p.Family.Has(false) && len(p.Here) > 0
		if !hasTargets || p.Taken || p.Proto == "sctp" || !p.Family.Has(true) && !broadcasts {
			continue
		}
		// The firewall forwards from the entrance.
		targets = append(targets, portmap.Target{
			Proto: p.Proto, HostIP: wantedPort{family: p.Family}.hostIPs()[0], HostPort: p.Port,
			To: netip.AddrPortFrom(firewall.RelayEntrance, p.Port), Broadcasts: broadcasts,
		})
	}
	return in.cfg.Allocator.Relay("all services", targets)
}

// portTargets returns the local containers behind each port. With draining, it includes containers that are being withdrawn.
func (in *Ingress) portTargets(draining bool) map[openPort][]netip.AddrPort {
	out := map[openPort][]netip.AddrPort{}
	for _, c := range in.cfg.Containers.All() {
		st := c.Status()
		serves := st.Serves
		if serves == nil && draining {
			serves = c.Draining.Load()
		}
		if !st.Running() || serves == nil {
			continue
		}
		for _, p := range serves.Ports {
			key := openPort{p.Proto, p.Published}
			for _, a := range reachedAt(st.Endpoints) {
				out[key] = append(out[key], netip.AddrPortFrom(a, p.Target))
			}
		}
	}

	for _, list := range out {
		slices.SortFunc(list, netip.AddrPort.Compare)
	}
	return out
}

// reachedAt returns the addresses to forward a container's ports to. They are on the bridges that provide the
// container's default routes, so that replies come back through the host.
func reachedAt(endpoints []state.Endpoint) []netip.Addr {
	var out []netip.Addr
	for _, ep := range endpoints {
		if ep.Driver != netdriver.TypeBridge {
			continue
		}
		if ep.Default && ep.Address.IsValid() {
			out = append(out, ep.Address.Addr())
		}
		if ep.Default6 && ep.Address6.IsValid() && !ep.OutboundIPv6 {
			out = append(out, ep.Address6.Addr())
		}
	}
	return out
}

// portCounts returns the number of local targets of each port, for other hosts.
func (in *Ingress) portCounts() []cluster.Port {
	here := in.portTargets(false)
	var out []cluster.Port
	for _, p := range sortedPorts(here) {
		c := cluster.Port{Proto: p.proto, Port: p.port}
		for _, t := range here[p] {
			if t.Addr().Is4() {
				c.Four++
			} else {
				c.Six++
			}
		}
		out = append(out, c)
	}
	return out
}
