package composefile

import (
	"net/netip"
	"slices"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
)

// NewOverlays returns api.StackDeploy.NewOverlays. exists reports whether the cluster has a network.
func (a *Application) NewOverlays(exists func(name string) bool) map[string][]swarm.IPAMConfig {
	overlays := map[string][]swarm.IPAMConfig{}
	for _, n := range a.Networks {
		ipam := value(n.Options.IPAM)
		hasIPv4 := n.Options.EnableIPv4 == nil || *n.Options.EnableIPv4
		hasPlugin := ipam.Driver != "" && ipam.Driver != "default"
		if n.Options.Driver != overlay || !hasIPv4 || hasPlugin || exists(n.Name) {
			continue
		}

		overlays[n.Name] = nil
		for _, c := range ipam.Config {
			overlays[n.Name] = append(overlays[n.Name], swarm.IPAMConfig{Subnet: c.Subnet, Range: c.IPRange, Gateway: c.Gateway})
		}
	}
	return overlays
}

// SetSubnetSizes has networks ask for any IPv4 subnet of a size. sizes is api.StackPlan.SubnetSizes.
func (a *Application) SetSubnetSizes(sizes map[string]int) {
	for i, n := range a.Networks {
		if bits, isSet := sizes[n.Name]; isSet {
			ipam := value(n.Options.IPAM)
			ipam.Config = append(slices.Clip(ipam.Config), network.IPAMConfig{Subnet: netip.PrefixFrom(netip.IPv4Unspecified(), bits)})
			a.Networks[i].Options.IPAM = &ipam
		}
	}
}
