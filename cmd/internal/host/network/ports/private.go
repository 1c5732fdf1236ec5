package ports

import (
	"net/netip"
	"slices"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/bridge"
	"github.com/minictl/minictl/netdriver/firewall"
	"github.com/minictl/minictl/netdriver/portmap"
	"github.com/minictl/minictl/runtime/container"
)

// PortOf returns a request in the form that package api judges. A number that the host chooses says nothing, and is left out.
func PortOf(r portmap.Request) swarm.PortConfig {
	port := swarm.PortConfig{Protocol: network.IPProtocol(r.Proto), TargetPort: uint32(r.ContainerPort)}
	if r.First == r.Last {
		port.PublishedPort = uint32(r.First)
	}
	return port
}

// DescribePrivate returns a sentence for each of a new container's ports that will answer only private addresses.
func (ps *Ports) DescribePrivate(spec *container.Spec) (sentences []string) {
	mode := spec.HostConfig.NetworkMode
	name := string(mode)
	if mode.IsDefault() || name == "" {
		name = network.NetworkBridge
	}
	local := ps.cfg.Catalog.Local()
	i := slices.IndexFunc(local, func(n *catalog.Network) bool { return n.Name == name || n.ID == name })
	if mode.IsHost() || mode.IsNone() || i >= 0 && !forwardsVisitors(local[i]) {
		return nil
	}

	requests, _ := Requests(spec) // the start reports an invalid port
	for _, r := range requests {
		if r.PrivateOnly {
			sentences = append(sentences, api.DescribePrivatePort(PortOf(r)))
		}
	}
	return sentences
}

// forwardsVisitors reports whether other machines reach a network's published ports through a port of the host that minictl has opened.
func forwardsVisitors(n *catalog.Network) bool {
	binding, _ := netip.ParseAddr(n.Options[bridge.OptionHostBinding])
	isOurs := n.Driver == netdriver.TypeBridge || n.Driver == netdriver.TypeOverlay
	return isOurs && !n.Internal && !binding.IsLoopback() && n.GatewayMode(false) != firewall.Routed
}
