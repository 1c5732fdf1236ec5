package sandbox

import (
	"context"
	"errors"
	"net/netip"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/nl"
)

// Configure sets the MTU, MAC, addresses and routes of an interface that is already in the sandbox, a container's
// network namespace. It returns once the interface answers IPv6 neighbour solicitations.
func Configure(ctx context.Context, p Interface) error {
	return Do(p.Sandbox.Path, func() error {
		if err := nl.With(func(in *nl.Conn) error { return setInterface(in, false, p) }); err != nil {
			return err
		}
		return nl.AwaitSolicited(ctx, p.Endpoint.Interface, allAddrs(p.Endpoint)...)
	})
}

// setInterface configures the container's interface. Both the calling thread and c must be in the sandbox. fresh means
// that the interface was just created, so it has no addresses or routes to list.
func setInterface(c *nl.Conn, fresh bool, p Interface) error {
	l, err := c.Link(p.Endpoint.Interface)
	if err != nil {
		return err
	}

	if l.MTU != p.MTU {
		if err := c.SetMTU(l.Index, p.MTU); err != nil {
			return err
		}
	}
	if len(p.Endpoint.MAC) > 0 && l.MAC.String() != p.Endpoint.MAC.String() {
		if err := c.SetMAC(l.Index, p.Endpoint.MAC); err != nil {
			return err
		}
	}

	if err := nl.SetSysctl("net/ipv4/conf/"+l.Name+"/arp_notify", notify(p.Endpoint)); err != nil {
		return err
	}
	if err := setIPv6(p.Endpoint); err != nil {
		return err
	}

	addrs := p.Endpoint.Addresses()
	for _, a := range p.Endpoint.LinkLocal {
		addrs = append(addrs, linkLocal(a))
	}

	setAddresses := c.SetAddresses
	if fresh {
		setAddresses = c.AddAddresses
	}
	if err := setAddresses(l.Index, addrs); err != nil {
		return err
	}

	if !l.Up {
		if err := c.SetUp(l.Index); err != nil {
			return err
		}
	}
	return setRoutes(c, l.Index, fresh, p)
}

// notify returns the value for arp_notify and ndisc_notify, which make the kernel announce an interface's addresses.
func notify(e netdriver.Endpoint) string {
	if e.Quiet { // the caller announces the addresses itself
		return "0"
	}
	return "1"
}

// Advertise sends one gratuitous ARP request or neighbour advertisement for each of the endpoint's addresses that its interface
// still has.
func Advertise(s netdriver.Sandbox, e netdriver.Endpoint) error {
	in, err := nl.At(s.Path)
	if err != nil {
		return err
	}
	defer in.Close()

	l, err := in.Link(e.Interface)
	if err != nil {
		return err
	}
	have, err := in.Addresses(l.Index)
	if err != nil {
		return err
	}

	var entries []nl.Entry
	for _, p := range e.Addresses() {
		if mac, ok := nl.MAC(l.MAC); ok && slices.Contains(have, p) {
			entries = append(entries, nl.Entry{Address: p.Addr(), MAC: mac})
		}
	}
	return in.Announce(l.Index, entries)
}

// linkLocal returns a with the prefix length of its family's link-local subnet (RFC 3927, RFC 4291 section 2.5.6).
func linkLocal(a netip.Addr) netip.Prefix {
	if a.Is4() {
		return netip.PrefixFrom(a, 16)
	}
	return netip.PrefixFrom(a, 64)
}

// setIPv6 enables IPv6 only if the endpoint has an IPv6 address, as docker does. It disables duplicate address
// detection, since the allocator guarantees uniqueness, and router advertisements, since the configuration is static.
func setIPv6(e netdriver.Endpoint) error {
	is6 := func(a netip.Addr) bool { return a.Is6() }
	off := "1"
	if slices.ContainsFunc(e.LinkLocal, is6) || slices.ContainsFunc(e.Addresses(), func(p netip.Prefix) bool { return is6(p.Addr()) }) {
		off = "0"
	}

	conf := "net/ipv6/conf/" + e.Interface
	err := errors.Join(nl.SetSysctl(conf+"/accept_dad", "0"), nl.SetSysctl(conf+"/accept_ra", "0"),
		nl.SetSysctl(conf+"/ndisc_notify", notify(e)),
		nl.SetSysctl(conf+"/disable_ipv6", off))
	if errdefs.IsNotFound(err) && off == "1" { // a kernel without IPv6
		return nil
	}
	return err
}

// setRoutes sets the interface's static and default routes. It removes a family's default route if the endpoint has none.
func setRoutes(c *nl.Conn, index int, fresh bool, p Interface) (err error) {
	var have, want []nl.Route
	if !fresh {
		if have, err = c.MainRoutes(); err != nil {
			return err
		}
	}

	for _, to := range p.OnLink {
		want = append(want, nl.Route{Index: index, To: to.Masked()})
	}
	for _, r := range p.Endpoint.Routes {
		want = append(want, nl.Route{Index: index, To: r.To.Masked(), Via: r.Via})
	}
	for _, gw := range p.Endpoint.Gateways() {
		if p.gatewayRouteMTU() != 0 {
			want = append(want, nl.Route{Index: index, To: netip.PrefixFrom(gw, gw.BitLen()), MTU: p.gatewayRouteMTU()})
		}
		want = append(want, nl.Route{Index: index, To: nl.DefaultPrefix(gw), Via: gw, MTU: p.gatewayRouteMTU()})
	}

	// If any route differs, set all of them in order. Gateways come last, because they may need one of the other
	// routes.
	if slices.ContainsFunc(want, func(r nl.Route) bool { return routeTo(have, r.To) != r }) {
		for _, r := range want {
			if err := c.SetRoute(r); err != nil {
				return err
			}
		}
	}

	for _, r := range have {
		isDefault := r.To.Bits() == 0 && routeTo(have, r.To) == r // the container may have added others
		isToGateway := p.GatewayMTU != 0 && r.To.IsSingleIP() && !r.Via.IsValid() && r.MTU == p.GatewayMTU
		if r.Index == index && (isDefault || isToGateway) && routeTo(want, r.To).Index == 0 {
			err = errors.Join(err, c.DeleteRoute(index, r.To))
		}
	}
	return err
}

// gatewayRouteMTU returns the MTU of the routes to and through the gateways, or 0 if the interface's own is small enough.
func (p Interface) gatewayRouteMTU() int {
	if p.GatewayMTU != 0 && p.MTU > p.GatewayMTU {
		return p.GatewayMTU
	}
	return 0
}

// routeTo returns the first route with a destination, or the zero Route.
func routeTo(routes []nl.Route, to netip.Prefix) nl.Route {
	if i := slices.IndexFunc(routes, func(r nl.Route) bool { return r.To == to }); i >= 0 {
		return routes[i]
	}
	return nl.Route{}
}
