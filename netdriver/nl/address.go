package nl

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Addresses lists a device's addresses, except link-local IPv6 ones.
func (c *Conn) Addresses(index int) ([]netip.Prefix, error) {
	all, err := dump(func() ([]netlink.Addr, error) { return c.h.AddrList(ref(index), netlink.FAMILY_ALL) })
	if err != nil {
		return nil, wrap(err, "list addresses of link", index)
	}

	var list []netip.Prefix
	for _, a := range all {
		p := fromIPNet(a.IPNet)
		isLinkLocal6 := p.Addr().Is6() && p.Addr().IsLinkLocalUnicast()
		if p.IsValid() && !isLinkLocal6 {
			list = append(list, p)
		}
	}
	return list, nil
}

// RoutableAddresses returns the addresses that are not link-local, by their devices' names. It does not list all devices.
func (c *Conn) RoutableAddresses() (map[string][]netip.Prefix, error) {
	all, err := dump(func() ([]netlink.Addr, error) { return c.h.AddrList(nil, netlink.FAMILY_ALL) })
	if err != nil {
		return nil, fmt.Errorf("list addresses: %w", err)
	}

	out := map[string][]netip.Prefix{}
	for _, a := range all {
		p := fromIPNet(a.IPNet)
		if p.Addr().IsLinkLocalUnicast() {
			continue
		}
		if l, err := c.LinkAt(a.LinkIndex); err == nil { // the device may just have been deleted
			out[l.Name] = append(out[l.Name], p)
		}
	}
	return out, nil
}

// LinkWith looks up the device that holds an address, without listing all devices. It returns ErrNotFound if there is none.
func (c *Conn) LinkWith(addr netip.Addr) (Link, error) {
	// The route that the kernel adds with an address names its device. Failing that, only a listing of all addresses can tell.
	routes, err := c.h.RouteGetWithOptions(addr.AsSlice(), &netlink.RouteGetOptions{FIBMatch: true})
	if err == nil && len(routes) == 1 {
		r := routes[0]
		isOfAddress := r.Type == unix.RTN_LOCAL && r.Protocol == unix.RTPROT_KERNEL && fromIPNet(r.Dst).IsSingleIP()
		if isOfAddress && r.LinkIndex != LoopbackIndex { // old kernels name lo for every IPv6 address
			return c.LinkAt(r.LinkIndex)
		}
	}

	all, err := dump(func() ([]netlink.Addr, error) { return c.h.AddrList(nil, netlink.FAMILY_ALL) })
	if err != nil {
		return Link{}, fmt.Errorf("list addresses: %w", err)
	}

	for _, a := range all {
		if fromIPNet(a.IPNet).Addr() == addr {
			return c.LinkAt(a.LinkIndex)
		}
	}
	return Link{}, fmt.Errorf("find the link with address %s: %w", addr, errdefs.ErrNotFound)
}

// SetAddresses replaces a device's addresses, adding before it removes. IPv6 addresses skip duplicate address
// detection, which would leave them unusable for a second.
func (c *Conn) SetAddresses(index int, want []netip.Prefix) error {
	have, err := c.Addresses(index)
	if err != nil {
		return err
	}

	missing, extra := diff(want, have)
	if err := c.AddAddresses(index, missing); err != nil || len(extra) == 0 {
		return err
	}

	for _, p := range extra {
		err := c.h.AddrDel(ref(index), &netlink.Addr{IPNet: toIPNet(p)})
		if err != nil && !errors.Is(err, unix.EADDRNOTAVAIL) { // already removed with its primary address
			return wrap(err, "remove address "+p.String()+" from link", index)
		}
	}

	// Removing a subnet's primary address also removes its secondaries (promote_secondaries is off by default).
	if have, err = c.Addresses(index); err != nil {
		return err
	}

	missing, _ = diff(want, have)
	return c.AddAddresses(index, missing)
}

// AddAddresses adds addresses to a device. Unlike SetAddresses, it does not list or remove existing addresses.
func (c *Conn) AddAddresses(index int, list []netip.Prefix) error {
	for _, p := range list {
		a := &netlink.Addr{IPNet: toIPNet(p)}
		if p.Addr().Is6() {
			a.Flags = unix.IFA_F_NODAD
		}
		if err := c.h.AddrReplace(ref(index), a); err != nil {
			return wrap(err, "add address "+p.String()+" to link", index)
		}
	}
	return nil
}

// diff compares two lists as sets.
func diff(want, have []netip.Prefix) (missing, extra []netip.Prefix) {
	for _, p := range want {
		if !slices.Contains(have, p) {
			missing = append(missing, p)
		}
	}
	for _, p := range have {
		if !slices.Contains(want, p) {
			extra = append(extra, p)
		}
	}
	return missing, extra
}

// SetRoute adds or replaces a route in the main table.
func (c *Conn) SetRoute(route Route) error { return c.SetRouteFrom(route, netip.Addr{}) }

// SetRouteFrom is SetRoute with the source address that the route's packets get.
func (c *Conn) SetRouteFrom(route Route, source netip.Addr) error {
	r := &netlink.Route{LinkIndex: route.Index, Dst: toIPNet(route.To.Masked()), MTU: route.MTU, Src: source.AsSlice()}
	// Some kernels forward IPv6 packets without regard to an MTU that is not locked.
	r.MTULock = route.MTU > 0 && route.To.Addr().Is6() && !route.Via.IsValid()
	if route.Via.IsValid() {
		r.Gw = route.Via.AsSlice()
	} else {
		r.Scope = netlink.SCOPE_LINK
	}
	if err := c.h.RouteReplace(r); err != nil {
		return wrap(err, "set route "+route.To.String()+" of link", route.Index)
	}
	return nil
}

// Route is a route in the main table.
type Route struct {
	Index int // of its device
	To    netip.Prefix
	Via   netip.Addr // invalid if it is on-link
	MTU   int        // bytes; 0: the device's
}

// MainRoutes lists the main table's routes of both families. For each destination, the preferred route comes first.
func (c *Conn) MainRoutes() ([]Route, error) {
	routes, err := dump(func() ([]netlink.Route, error) { return c.h.RouteList(nil, netlink.FAMILY_ALL) })
	if err != nil {
		return nil, fmt.Errorf("list routes: %w", err)
	}
	return readRoutes(routes), nil
}

// AllRoutes lists the routes of all tables that lead to a device or to an address of the host.
func (c *Conn) AllRoutes() ([]Route, error) {
	anyTable := &netlink.Route{Table: unix.RT_TABLE_UNSPEC}
	routes, err := dump(func() ([]netlink.Route, error) {
		return c.h.RouteListFiltered(netlink.FAMILY_ALL, anyTable, netlink.RT_FILTER_TABLE)
	})
	if err != nil {
		return nil, fmt.Errorf("list routes: %w", err)
	}
	return readRoutes(slices.DeleteFunc(routes, func(r netlink.Route) bool { return r.Type != unix.RTN_UNICAST && r.Type != unix.RTN_LOCAL })), nil
}

func readRoutes(routes []netlink.Route) []Route {
	list := make([]Route, len(routes))
	for i, r := range routes {
		list[i] = readRoute(r)
	}
	return list
}

func readRoute(r netlink.Route) Route {
	via, _ := netip.AddrFromSlice(r.Gw)
	return Route{Index: r.LinkIndex, To: fromIPNet(r.Dst), Via: via.Unmap(), MTU: r.MTU}
}

// DefaultRoute returns the device and gateway of one family's default route in the main table. The index is 0 if there
// is no such route.
func (c *Conn) DefaultRoute(v6 bool) (index int, via netip.Addr, err error) {
	ipv4, ipv6, err := c.DefaultRoutes()
	if v6 {
		return ipv6.Index, ipv6.Via, err
	}
	return ipv4.Index, ipv4.Via, err
}

// DefaultRoutes is DefaultRoute for both families, with one dump. A missing route is zero.
func (c *Conn) DefaultRoutes() (ipv4, ipv6 Route, err error) {
	routes, err := c.MainRoutes()
	for _, r := range slices.Backward(routes) { // so that the preferred route stays
		switch {
		case r.To.Bits() != 0:
		case r.To.Addr().Is4():
			ipv4 = r
		default:
			ipv6 = r
		}
	}
	return ipv4, ipv6, err
}

// DeleteRoute removes a device's route, if it exists.
func (c *Conn) DeleteRoute(index int, to netip.Prefix) error {
	const anyScope = netlink.SCOPE_NOWHERE // the default would match no IPv4 route without a gateway
	err := c.h.RouteDel(&netlink.Route{LinkIndex: index, Dst: toIPNet(to.Masked()), Scope: anyScope})
	if errors.Is(err, unix.ESRCH) {
		return nil
	}
	return wrap(err, "delete route "+to.String()+" of link", index)
}

// toIPNet and fromIPNet convert between net/netip and the library's types.
func toIPNet(p netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())}
}

func fromIPNet(n *net.IPNet) netip.Prefix {
	if n == nil {
		return netip.Prefix{}
	}
	a, ok := netip.AddrFromSlice(n.IP)
	if !ok {
		return netip.Prefix{}
	}
	bits, _ := n.Mask.Size()
	return netip.PrefixFrom(a.Unmap(), bits)
}

// HardwareAddr is a MAC as a comparable value.
type HardwareAddr [6]byte

// MAC copies a hardware address; ok is false unless it is a unicast Ethernet address.
func MAC(a net.HardwareAddr) (m HardwareAddr, ok bool) {
	const multicastBit = 0x01
	if len(a) != len(m) || a[0]&multicastBit != 0 {
		return m, false
	}
	copy(m[:], a)
	return m, m != HardwareAddr{}
}

// String returns the colon-separated form.
func (m HardwareAddr) String() string { return net.HardwareAddr(m[:]).String() }
