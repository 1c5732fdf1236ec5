package catalog

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/ipam"
)

// SetIPAM copies the requested families and subnets. An IPv6 subnet enables IPv6, and is an error if IPv6 was disabled
// explicitly.
func (n *Network) SetIPAM(req network.CreateRequest) error {
	if n.CNI() {
		return n.checkCNI(req)
	}

	n.DisableIPv4 = req.EnableIPv4 != nil && !*req.EnableIPv4
	n.EnableIPv6 = req.EnableIPv6 != nil && *req.EnableIPv6
	if i := req.IPAM; i != nil {
		if i.Driver == "null" {
			return apierror.Unsupported("minictl does not support the IPAM driver %q; leave out --ipam-driver", i.Driver)
		}
		if i.Driver != "default" {
			n.IPAM = i.Driver
		}
		n.IPAMOptions = i.Options
		for _, c := range i.Config {
			if err := n.addSubnet(c, req.EnableIPv6 != nil); err != nil {
				return err
			}
		}
	}

	if n.DisableIPv4 && !n.EnableIPv6 {
		return apierror.Invalid("IPv4 or IPv6 must be enabled")
	}
	n.SortSubnets()
	for i, s := range n.Subnets {
		for _, o := range n.Subnets[:i] {
			if !OnlySize(s.Prefix) && !OnlySize(o.Prefix) && s.Prefix.Overlaps(o.Prefix) {
				return apierror.Invalid("invalid network config: subnets %s and %s overlap", o.Prefix, s.Prefix)
			}
		}
	}
	return nil
}

// checkCNI refuses settings that belong in the CNI configuration.
func (n *Network) checkCNI(req network.CreateRequest) error {
	asked := map[string]bool{
		"--internal": req.Internal, "--ipv6": req.EnableIPv6 != nil && *req.EnableIPv6, "--ipv4=false": req.EnableIPv4 != nil && !*req.EnableIPv4,
	}
	if i := req.IPAM; i != nil {
		asked["--ipam-driver"] = i.Driver != "" && i.Driver != "default"
		asked["--ipam-opt"] = len(i.Options) > 0
		for _, c := range i.Config {
			asked["--subnet"] = asked["--subnet"] || c.Subnet.IsValid()
			asked["--gateway"] = asked["--gateway"] || c.Gateway.IsValid()
			asked["--ip-range"] = asked["--ip-range"] || c.IPRange.IsValid()
			asked["--aux-address"] = asked["--aux-address"] || len(c.AuxAddress) > 0
		}
	}

	for _, flag := range slices.Sorted(maps.Keys(asked)) {
		if asked[flag] {
			return apierror.Unsupported("minictl does not support %s for networks of the driver %s: "+
				"set addresses and routes in the CNI configuration", flag, n.Driver)
		}
	}
	return nil
}

// addSubnet adds one subnet of a request. chosen6 is whether the request enables or disables IPv6 explicitly.
func (n *Network) addSubnet(c network.IPAMConfig, chosen6 bool) error {
	if !c.Subnet.IsValid() {
		if c.Gateway.IsValid() || c.IPRange.IsValid() || len(c.AuxAddress) > 0 {
			return apierror.Invalid("invalid network config: --gateway, --ip-range and --aux-address need a --subnet")
		}
		return nil
	}
	switch is6 := c.Subnet.Addr().Is6(); {
	case is6 && chosen6 && !n.EnableIPv6:
		// The user may not have typed --ipv6=false: docker 26 sends that by default.
		return apierror.Invalid("invalid network config: subnet %s is IPv6, which is disabled: enable it with --ipv6", c.Subnet)
	case !is6 && n.DisableIPv4:
		return apierror.Invalid("invalid network config: subnet %s is IPv4, which is disabled: leave out --ipv4=false", c.Subnet)
	case is6:
		n.EnableIPv6 = true
	}

	s := netdriver.Subnet{Prefix: c.Subnet, Gateway: c.Gateway, Range: c.IPRange, Aux: c.AuxAddress}
	if OnlySize(c.Subnet) {
		if c.Gateway.IsValid() || c.IPRange.IsValid() || len(c.AuxAddress) > 0 {
			return apierror.Invalid("invalid network config: "+
				"--gateway, --ip-range and --aux-address need a --subnet that is no mere size, which %s is", c.Subnet)
		}
		n.Subnets = append(n.Subnets, s)
		return nil
	}

	s, err := ipam.Validate(s)
	if err != nil {
		return err
	}

	if c.Gateway.IsValid() {
		n.gateways = append(n.gateways, c.Gateway)
	}

	n.Subnets = append(n.Subnets, s)
	return nil
}

// OnlySize reports whether a prefix requests just a size, such as 0.0.0.0/22 or ::/80.
func OnlySize(p netip.Prefix) bool { return p.Addr().IsUnspecified() && p.Bits() > 0 }

// AnySize returns the request for a subnet of a family, whatever its size.
func AnySize(v6 bool) netip.Prefix {
	if v6 {
		return netip.PrefixFrom(netip.IPv6Unspecified(), 0)
	}
	return netip.PrefixFrom(netip.IPv4Unspecified(), 0)
}

// SortSubnets puts IPv4 first: MAC addresses and gateways follow from the first subnet.
func (n *Network) SortSubnets() {
	slices.SortStableFunc(n.Subnets, func(a, b netdriver.Subnet) int { return a.Prefix.Addr().BitLen() - b.Prefix.Addr().BitLen() })
}

// DropGateways removes the automatically chosen gateways of the given families.
func (n *Network) DropGateways(v4, v6 bool) {
	for i, s := range n.Subnets {
		is6 := s.Prefix.Addr().Is6()
		isSelected := is6 && v6 || !is6 && v4
		if isSelected && !slices.Contains(n.gateways, s.Gateway) {
			n.Subnets[i].Gateway = netip.Addr{}
		}
	}
}
