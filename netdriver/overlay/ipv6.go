package overlay

import (
	"fmt"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/netdriver"
)

// minIPv6MTU is IPv6's minimum link MTU (RFC 8200, section 5). The kernel disables IPv6 on a device with a smaller MTU.
const minIPv6MTU = 1280

// checkIPv6 refuses an IPv6 network whose MTU would be too small. asked is its option, or 0.
func checkIPv6(n netdriver.Network, asked int, path netdriver.DataPath) error {
	if !hasIPv6(n) {
		return nil
	}

	if asked != 0 && asked < minIPv6MTU {
		return fmt.Errorf("option %s: IPv6 needs an MTU of %d, not %d: raise it, or create the network without --ipv6: %w",
			optionMTU, minIPv6MTU, asked, errdefs.ErrInvalidArgument)
	}

	// Fragments get lost on many networks, but not inside an encrypted tunnel.
	if room := innerMTU(0, path); room < minIPv6MTU && path.Addr.IsValid() && path.Namespace == "" {
		headers := path.MTU - room
		return fmt.Errorf("%w: it needs %d bytes, and the tunnel's headers take %d of the %d that the path between the hosts carries: "+
			"raise the MTU of every host's data path interface to %d or more, or create the network without --ipv6: %w",
			netdriver.ErrNoRoomForIPv6, minIPv6MTU, headers, path.MTU, minIPv6MTU+headers, errdefs.ErrFailedPrecondition)
	}
	return nil
}

// networkMTU is innerMTU, but keeps IPv6 on a network whose path has shrunk. Its largest packets then travel in fragments.
func networkMTU(n netdriver.Network, asked int, path netdriver.DataPath) int {
	if hasIPv6(n) {
		return max(innerMTU(asked, path), minIPv6MTU)
	}

	return innerMTU(asked, path)
}

func hasIPv6(n netdriver.Network) bool {
	return slices.ContainsFunc(n.Subnets, func(s netdriver.Subnet) bool { return s.Prefix.Addr().Is6() })
}
