package bridge

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/nl"
)

func hasIPv6(n netdriver.Network) bool {
	return slices.ContainsFunc(n.Subnets, func(s netdriver.Subnet) bool { return s.Prefix.Addr().Is6() })
}

// enableForwarding turns on the host's IP forwarding for IPv4, and for IPv6 if the network has that.
func (d *Driver) enableForwarding(ctx context.Context, n netdriver.Network) error {
	if err := d.firewall.EnableForwarding(ctx, false); err != nil || !hasIPv6(n) {
		return err
	}
	return d.firewall.EnableForwarding(ctx, true)
}

// setSysctls sets route_localnet, so that ports published on 127.0.0.1 can reach a container. The firewall drops other
// loopback traffic from the bridge.
func setSysctls(n netdriver.Network, name string, own bool) error {
	if err := nl.SetSysctl("net/ipv4/conf/"+name+"/route_localnet", "1"); err != nil {
		return err
	}
	if hasIPv6(n) {
		return setIPv6(name)
	}

	// The network has no IPv6. Disable IPv6 only on a bridge that we created.
	if !own {
		return nil
	}

	err := nl.SetSysctl("net/ipv6/conf/"+name+"/disable_ipv6", "1")
	if errdefs.IsNotFound(err) { // a kernel without IPv6
		return nil
	}
	return err
}

// setIPv6 enables IPv6 on a bridge. It disables duplicate address detection, which
// would delay the gateway by a second, and ignores router advertisements, since the bridge is the router.
func setIPv6(name string) error {
	conf := "net/ipv6/conf/" + name
	err := errors.Join(nl.SetSysctl(conf+"/accept_dad", "0"), nl.SetSysctl(conf+"/accept_ra", "0"), nl.SetSysctl(conf+"/disable_ipv6", "0"))
	if errdefs.IsNotFound(err) {
		return fmt.Errorf("this kernel has no IPv6: %w", errdefs.ErrFailedPrecondition)
	}
	return err
}
