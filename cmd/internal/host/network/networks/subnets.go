package networks

import (
	"fmt"
	"log/slog"
	"net/netip"
	"slices"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/quorum"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/ipam"
)

// Subnets chooses subnets from the address pools of the daemon and of the cluster.
type Subnets struct {
	log        *slog.Logger
	hostID     string
	localPools []ipam.Block
	quorum     *quorum.Quorum
	cluster    Cluster
	store      store.Store

	routes *Routes
}

// choose checks that a network's requested subnets overlap no other network, and chooses the missing subnets: IPv4 from
// blocks, IPv6 from ula. A chosen subnet avoids the hosts' routes and, if possible, their private networks and the
// prefixes in avoid.
func (sn *Subnets) choose(
	n *catalog.Network, others []*catalog.Network, blocks, ula []ipam.Block, avoid ...netip.Prefix,
) error {
	var taken []netip.Prefix
	for _, o := range others {
		if o.ID == n.ID {
			continue
		}
		for _, s := range o.Subnets {
			for _, mine := range n.Subnets {
				if !catalog.OnlySize(mine.Prefix) && s.Overlaps(mine.Prefix) {
					return apierror.Forbidden("invalid pool request: Pool overlaps with other one on this address space: network %s has %s; "+
						"choose another --subnet", o.Name, s.Prefix)
				}
			}
			taken = append(taken, s.Prefix)
		}
	}

	for _, v6 := range []bool{false, true} {
		if n.Wants(v6) && !n.Has(v6) {
			n.Subnets = append(n.Subnets, netdriver.Subnet{Prefix: catalog.AnySize(v6)})
		}
	}

	// A prefix such as 0.0.0.0/22 requests any subnet of that size, and a /0 requests the pool's default size.
	if !slices.ContainsFunc(n.Subnets, func(s netdriver.Subnet) bool { return catalog.OnlySize(s.Prefix) || s.Prefix.Bits() == 0 }) {
		return nil
	}

	for _, s := range n.Subnets {
		if !catalog.OnlySize(s.Prefix) && s.Prefix.Bits() > 0 {
			taken = append(taken, s.Prefix)
		}
	}

	routes, err := sn.routes.clusterRoutes()
	if err != nil {
		return err
	}

	for i, s := range n.Subnets {
		if !catalog.OnlySize(s.Prefix) && s.Prefix.Bits() > 0 {
			continue
		}
		from := blocks
		if s.Prefix.Addr().Is6() {
			from = ula
		}
		unwanted := slices.Concat(sn.routes.allProviderNetworks(), avoid)
		if n.Subnets[i], err = nextSubnet(s.Prefix, from, taken, unwanted, routes); err != nil {
			return err
		}
		taken = append(taken, n.Subnets[i].Prefix)
	}

	n.SortSubnets()
	return nil
}

// considerKept gives a recreated network its former subnet if possible, because data in volumes may contain the
// replicas' addresses. It returns blocks with the former subnet first, and the addresses to avoid, which are kept for
// replicas on other networks.
func considerKept(n *catalog.Network, blocks []ipam.Block, kept []object.KeptAddress) (_ []ipam.Block, avoid []netip.Prefix) {
	var former []ipam.Block
	for _, k := range kept {
		i := slices.IndexFunc(blocks, func(b ipam.Block) bool { return b.Base.Contains(k.Address) })
		switch {
		case i < 0 || k.ServiceID == "":
		case k.Network != n.Name:
			avoid = append(avoid, netip.PrefixFrom(k.Address, k.Address.BitLen()))
		case len(n.Subnets) == 0:
			former = []ipam.Block{{Base: netip.PrefixFrom(k.Address, blocks[i].Size).Masked(), Size: blocks[i].Size}}
		case catalog.OnlySize(n.Subnets[0].Prefix) && n.Subnets[0].Prefix.Addr().Is4() == k.Address.Is4():
			size := max(n.Subnets[0].Prefix.Bits(), blocks[i].Base.Bits())
			former = []ipam.Block{{Base: netip.PrefixFrom(k.Address, size).Masked(), Size: size}}
		}
	}
	return append(former, blocks...), avoid
}

// nextSubnet chooses a subnet, of the requested size if there is one.
func nextSubnet(asked netip.Prefix, blocks []ipam.Block, taken, providers []netip.Prefix, routes []hostRoute) (netdriver.Subnet, error) {
	if asked.Bits() > 0 {
		blocks = slices.Clone(blocks)
		for i := range blocks {
			blocks[i].Size = asked.Bits()
		}
	}
	var routed []netip.Prefix
	for _, r := range routes {
		routed = append(routed, r.Prefix)
	}

	p, err := ipam.NextPoolAvoiding(blocks, taken, routed, providers)
	if err != nil {
		family := ipam.Pool{{Prefix: asked}}.Family()
		return netdriver.Subnet{}, fmt.Errorf("could not find an available, "+
			"non-overlapping %s address pool among the defaults to assign to the network%s; give one with --subnet: %w",
			family, describeRoutes(blocks, routes), err)
	}
	return ipam.Validate(netdriver.Subnet{Prefix: p})
}
