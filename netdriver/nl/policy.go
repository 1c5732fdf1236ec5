package nl

import (
	"fmt"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// GatewayRoute is a route through a gateway.
type GatewayRoute struct {
	To    netip.Prefix
	Via   netip.Addr
	Table uint32 // 0: the main table
}

// GatewayRoutes lists a device's routes through gateways, in all tables.
func (c *Conn) GatewayRoutes(index int) ([]GatewayRoute, error) {
	filter := &netlink.Route{LinkIndex: index, Table: unix.RT_TABLE_UNSPEC}
	routes, err := dump(func() ([]netlink.Route, error) {
		return c.h.RouteListFiltered(netlink.FAMILY_ALL, filter, netlink.RT_FILTER_OIF|netlink.RT_FILTER_TABLE)
	})
	if err != nil {
		return nil, wrap(err, "list routes of link", index)
	}

	var out []GatewayRoute
	for _, r := range routes {
		via, ok := netip.AddrFromSlice(r.Gw)
		if !ok {
			continue
		}
		gr := GatewayRoute{To: fromIPNet(r.Dst), Via: via.Unmap()}
		if !gr.To.IsValid() {
			gr.To = DefaultPrefix(gr.Via)
		}
		if r.Table != unix.RT_TABLE_MAIN {
			gr.Table = uint32(r.Table)
		}
		out = append(out, gr)
	}
	return out, nil
}

// DefaultPrefix returns the destination of a default route in a's family.
func DefaultPrefix(a netip.Addr) netip.Prefix {
	if a.Is4() {
		return netip.PrefixFrom(netip.IPv4Unspecified(), 0)
	}
	return netip.PrefixFrom(netip.IPv6Unspecified(), 0)
}

func (gr GatewayRoute) route(index int) *netlink.Route {
	return &netlink.Route{LinkIndex: index, Dst: toIPNet(gr.To.Masked()), Gw: gr.Via.AsSlice(), Table: int(gr.Table)}
}

// SetGatewayRoute adds a route, replacing any to the same destination in the same table.
func (c *Conn) SetGatewayRoute(index int, gr GatewayRoute) error {
	return wrap(c.h.RouteReplace(gr.route(index)), fmt.Sprintf("set route %s via %s of link", gr.To, gr.Via), index)
}

// DeleteGatewayRoute removes a route, if it exists.
func (c *Conn) DeleteGatewayRoute(index int, gr GatewayRoute) error {
	return wrap(ignoreMissing(c.h.RouteDel(gr.route(index))), fmt.Sprintf("delete route %s via %s of link", gr.To, gr.Via), index)
}
