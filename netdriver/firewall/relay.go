package firewall

import (
	"net/netip"

	"github.com/google/nftables/expr"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/nft"
)

// This file holds the rules for the connections that the daemon's relay makes for IPv6 clients; see netdriver/portmap.

// The sources that a container sees for a relayed client. They must not be private, nor the host's address on the container's
// network, because mail servers and many other programs trust those. Python counts the reserved ranges as private too. So the
// first is from the retired prefix of 6to4's relays, which no real client has (RFC 7526), and the second is its NAT64 form (RFC 6052).
var (
	RelaySource4 = netip.MustParseAddr("192.88.99.254")
	RelaySource6 = netip.MustParseAddr("64:ff9b::c058:63fe")
)

// relaySourceRules translates the source of the relay's connections to a bridge or to another host of the mesh. The rules must precede
// all masquerading. No interface holds these addresses: replies follow the container's default route, and are translated back.
func relaySourceRules(ifs interfaces) (rules [][]expr.Any) {
	isRelayed := []expr.Any{meta(expr.MetaKeyPRIORITY, reg1), equals(nft.Native(netdriver.RelayedPriority)...)}
	for _, source := range []netip.Addr{RelaySource4, RelaySource6} {
		family := nft.FamilyOf(source)
		rules = append(rules, rule(family.Match(), isRelayed, oifIn(ifs.bridges), []expr.Any{
			&expr.Immediate{Register: reg1, Data: source.AsSlice()},
			&expr.NAT{Type: expr.NATTypeSourceNAT, Family: uint32(family.NFProto), RegAddrMin: reg1},
		}))
	}
	return rules
}
