package survey

import (
	"context"
	"net"
	"net/netip"
	"slices"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/doctor"
	"github.com/minictl/minictl/netdriver/firewall"
	"github.com/minictl/minictl/netdriver/nl"
)

// host is what this host says of itself.
func (s *Survey) host(ctx context.Context) doctor.Host {
	return s.hostAmong(ctx, s.cluster().Self(), s.others())
}

// hostAmong is the same of a host that has, or is to have, the addresses of a node, and others around it.
func (s *Survey) hostAmong(ctx context.Context, self cluster.Node, others []netip.Addr) doctor.Host {
	h := identity(self)
	h.Heard = true
	h.Undecided = !s.cluster().Standing().Decides
	if h.Device, h.MTU = deviceOf(self.DataPath); h.MTU == 0 {
		h.MTU = self.MTU
	}

	if refusals, err := s.rules.Refusals(ctx, others, wanted(self)); err != nil {
		s.log.Debug("read the packet rules", "err", err)
	} else {
		for _, r := range refusals {
			h.Refusals = append(h.Refusals, refusal(r))
		}
	}
	if self.Witness {
		return h // without containers
	}

	if forward, err := nl.Sysctl(nl.Forwarding); err == nil && forward == "0" && bridged() {
		h.NoForward = true
	}
	h.Overlaps = s.overlaps(ctx, self.Routes)
	blocks, err := s.rules.Blocks(ctx)
	if err != nil {
		s.log.Debug("read the packet rules", "err", err)
	}
	for _, b := range blocks {
		if b.Port == 0 { // else it is a refusal
			h.Obstacles = append(h.Obstacles, doctor.Obstacle{Cause: b.Cause(), Cure: b.Help()})
		}
	}
	return h
}

// overlaps finds networks of all hosts that have the same addresses as something which this host routes elsewhere. A route to more
// than the network is none: the network was given a part of it on purpose.
func (s *Survey) overlaps(ctx context.Context, routes []netip.Prefix) []doctor.Overlap {
	boxes := s.parts().boxes
	if boxes == nil {
		return nil
	}

	networks, err := boxes.NetworkList(ctx, nil)
	if err != nil {
		return nil // nobody has told it of them yet
	}

	var out []doctor.Overlap
	for _, n := range networks {
		for _, c := range n.IPAM.Config {
			i := slices.IndexFunc(routes, func(r netip.Prefix) bool { return r.Bits() >= c.Subnet.Bits() && r.Overlaps(c.Subnet) })
			if n.Scope != "local" && i >= 0 {
				out = append(out, doctor.Overlap{Network: n.Name, Subnet: c.Subnet, Route: routes[i]})
			}
		}
	}
	return out
}

// identity is what any member knows of another.
func identity(n cluster.Node) doctor.Host {
	return doctor.Host{Name: n.Name, Addr: n.Addr, DataPath: netip.AddrPortFrom(n.DataPath, n.DataPathPort), Witness: n.Witness, MTU: n.MTU}
}

// others are the addresses by which members send to each other's ports.
func (s *Survey) others() []netip.Addr {
	var out []netip.Addr
	for _, m := range s.cluster().Members() {
		if m.ID == s.cluster().Self().ID {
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

// wanted are the ports that members reach at each other.
func wanted(n cluster.Node) []firewall.Wanted {
	return []firewall.Wanted{{TCP: true, Port: n.Addr.Port()}, {Port: n.Addr.Port()}, {Port: n.DataPathPort, Untracked: true}}
}

func refusal(r firewall.Refusal) doctor.Refusal {
	p := doctor.Port{Proto: "udp", Number: r.Wanted.Port}
	if r.Wanted.TCP {
		p.Proto = "tcp"
	}
	return doctor.Refusal{Firewall: r.Owner, Family: r.Family, Table: r.Table, Chain: r.Chain, Out: r.Out, Port: p}
}

// deviceOf is the interface that has an address, and its MTU.
func deviceOf(a netip.Addr) (name string, mtu int) {
	all, _ := net.Interfaces()
	for _, i := range all {
		addrs, _ := i.Addrs() // one that has gone has none
		for _, x := range addrs {
			if p, err := netip.ParsePrefix(x.String()); err == nil && p.Addr().Unmap() == a {
				return i.Name, i.MTU
			}
		}
	}
	return "", 0
}

// bridged tells whether there is a bridge, whose containers need the kernel to forward.
func bridged() bool {
	links, err := nl.LinksHere()
	return err == nil && slices.ContainsFunc(links, func(l nl.Link) bool { return l.Kind == "bridge" && l.Up })
}
