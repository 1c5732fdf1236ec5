package survey

import (
	"context"
	"errors"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/monitor/doctor"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/firewall"
	"github.com/minictl/minictl/netdriver/nl"
)

// host returns this host's report about itself.
func (s *Survey) host(ctx context.Context) doctor.Host {
	self := s.cluster.Self()
	self.Tunnel.Encrypted = s.vtep().encrypted // the record follows a moment later

	return s.hostAmong(ctx, self, s.others())
}

// hostAmong returns the report for this host as the node self, with peers at the addresses in others.
func (s *Survey) hostAmong(ctx context.Context, self cluster.Node, others []netip.Addr) doctor.Host {
	h := identity(self)
	h.Responded, h.Worker = true, false
	status := s.cluster.Status()
	h.NoLeader = status.HasLostLeader() && status.Fork == nil // a fork is one finding, not one for each host
	if h.Device, h.MTU = deviceOf(self.LocalDataPath()); h.MTU == 0 {
		h.MTU = self.MTU
	}

	if refusals, err := s.rules.Refusals(ctx, others, wanted(self)); err != nil {
		s.log.Debug("read the packet rules", "err", err)
	} else {
		for _, r := range refusals {
			if r.Out || !self.DialOut { // nobody connects to such a host
				h.Refusals = append(h.Refusals, refusal(r))
			}
		}
	}
	if self.Witness {
		return h // a witness runs no containers
	}

	if forward, err := nl.Sysctl(nl.Forwarding); err == nil && forward == "0" && bridged() {
		h.NoForward = true
	}
	if err := s.tunnels.Fault(); err != nil {
		h.Fault = err.Error()
	}
	h.Overlaps = s.overlaps(ctx, self.Routes)
	if s.offNetworks != nil {
		for _, c := range s.offNetworks() {
			h.OffNetworks = append(h.OffNetworks, doctor.Overlap{Network: c.Network, Subnet: c.Subnet, Route: c.Route})
		}
	}
	h.MetadataRefusals = s.metadataRefusals()

	dropped, err := s.rules.DroppedTransit()
	if err != nil {
		s.log.Debug("read the packet rules", "err", err)
	}
	for _, t := range dropped {
		h.Transit = append(h.Transit, doctor.Transit(t))
	}

	blocks, err := s.rules.Blocks(ctx)
	if err != nil {
		s.log.Debug("read the packet rules", "err", err)
	}
	for _, b := range blocks {
		if b.Port == 0 { // blocked ports are in Refusals
			h.Obstacles = append(h.Obstacles, doctor.Obstacle{Cause: b.Cause(), Cure: b.Help(), Undo: b.Undo()})
		}
	}

	return h
}

// tunnelFailure returns the kind of finding for an error from creating a VXLAN device, or "" if there is none.
func tunnelFailure(err error) string {
	switch {
	case errors.Is(err, unix.EADDRINUSE):
		return problem.TunnelPortInUse.Code
	case errors.Is(err, unix.EOPNOTSUPP):
		return problem.KernelModule.Code
	}
	return ""
}

// overlaps returns the overlay networks that cover one of this host's routes. A route wider than the network does
// not count: the subnet was presumably cut from it on purpose. Plugins make routes into their networks themselves.
func (s *Survey) overlaps(ctx context.Context, routes []netip.Prefix) []doctor.Overlap {
	containers := s.containers
	if containers == nil {
		return nil
	}

	networks, err := containers.NetworkList(ctx, nil)
	if err != nil {
		return nil // the networks are not known yet
	}

	var out []doctor.Overlap
	for _, n := range networks {
		for _, c := range n.IPAM.Config {
			i := slices.IndexFunc(routes, func(r netip.Prefix) bool { return r.Bits() >= c.Subnet.Bits() && r.Overlaps(c.Subnet) })
			if n.Driver == netdriver.TypeOverlay && i >= 0 {
				out = append(out, doctor.Overlap{Network: n.Name, Subnet: c.Subnet, Route: routes[i]})
			}
		}
	}
	return out
}

// spansHosts reports whether all hosts share a network. With a local driver each has its own, whatever the scope.
func spansHosts(n network.Network) bool {
	return n.Scope != "local" && !slices.Contains([]string{netdriver.TypeBridge, netdriver.TypeMacvlan, netdriver.TypeIPvlan}, n.Driver)
}

// identity returns what every member knows about a node without asking it.
func identity(n cluster.Node) doctor.Host {
	h := doctor.Host{
		Name: n.Name, Addr: n.Addr, DataPath: netip.AddrPortFrom(n.DataPath, n.DataPathPort), Witness: n.Witness, Worker: n.IsWorker(), MTU: n.MTU,
		DialOut: n.DialOut, Encrypted: n.Tunnel.Encrypted,
	}
	if hasWireGuard(n) {
		h.WireGuard = n.TunnelAddr()
	}
	return h
}

func hasWireGuard(n cluster.Node) bool { return len(n.Tunnel.Key) > 0 || n.Tunnel.Encrypted }

// others returns the control and data path addresses of the other members.
func (s *Survey) others() []netip.Addr {
	var out []netip.Addr
	for _, m := range s.cluster.Members() {
		if m.ID == s.cluster.Self().ID {
			continue
		}
		for _, a := range []netip.Addr{m.Addr.Addr(), m.DataPath} {
			if a.IsValid() && !slices.Contains(out, a) {
				out = append(out, a)
			}
		}
	}
	return out
}

// wanted returns the ports that must be open between members.
func wanted(n cluster.Node) []firewall.Wanted {
	control := n.LocalAddr().Port()
	ports := []firewall.Wanted{{TCP: true, Port: control}, {Port: control}}
	if !n.Tunnel.Encrypted && !n.Witness {
		ports = append(ports, firewall.Wanted{Port: n.DataPathPort, Untracked: true})
	}
	if hasWireGuard(n) {
		ports = append(ports, firewall.Wanted{Port: n.LocalTunnelAddr().Port()})
	}
	return ports
}

func refusal(r firewall.Refusal) doctor.Refusal {
	p := doctor.Port{Proto: "udp", Number: r.Wanted.Port}
	if r.Wanted.TCP {
		p.Proto = "tcp"
	}
	return doctor.Refusal{Firewall: r.Owner, Family: r.Family, Table: r.Table, Chain: r.Chain, Out: r.Out, Port: p}
}

// deviceOf returns the name and MTU of the interface that has an address.
func deviceOf(a netip.Addr) (name string, mtu int) {
	_ = nl.With(func(c *nl.Conn) error { // it may have just lost the address
		l, err := c.LinkWith(a)
		name, mtu = l.Name, l.MTU
		return err
	})
	return name, mtu
}

// bridged reports whether the host has a bridge, whose containers need IP forwarding.
func bridged() bool {
	links, err := nl.LinksHere()
	return err == nil && slices.ContainsFunc(links, func(l nl.Link) bool { return l.Kind == "bridge" && l.Up })
}
