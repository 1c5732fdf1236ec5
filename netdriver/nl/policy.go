package nl

import (
	"errors"
	"fmt"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// GatewayRoute is a route through a gateway. If Mark is set, the route is in the table with that number, which a
// MarkRule selects.
type GatewayRoute struct {
	To   netip.Prefix
	Via  netip.Addr
	Mark uint32 // 0: the main table
}

// GatewayRoutes lists a device's routes through gateways, in all tables.
func (c *Conn) GatewayRoutes(index int) ([]GatewayRoute, error) {
	filter := &netlink.Route{LinkIndex: index, Table: unix.RT_TABLE_UNSPEC}
	var out []GatewayRoute
	for _, family := range []int{netlink.FAMILY_V4, netlink.FAMILY_V6} {
		routes, err := dump(func() ([]netlink.Route, error) {
			return c.h.RouteListFiltered(family, filter, netlink.RT_FILTER_OIF|netlink.RT_FILTER_TABLE)
		})
		if err != nil {
			return nil, wrap(err, "list routes of link", index)
		}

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
				gr.Mark = uint32(r.Table)
			}
			out = append(out, gr)
		}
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
	return &netlink.Route{LinkIndex: index, Dst: toIPNet(gr.To.Masked()), Gw: gr.Via.AsSlice(), Table: int(gr.Mark)}
}

// SetGatewayRoute adds a route, replacing any to the same destination in the same table.
func (c *Conn) SetGatewayRoute(index int, gr GatewayRoute) error {
	return wrap(c.h.RouteReplace(gr.route(index)), fmt.Sprintf("set route %s via %s of link", gr.To, gr.Via), index)
}

// DeleteGatewayRoute removes a route, if it exists.
func (c *Conn) DeleteGatewayRoute(index int, gr GatewayRoute) error {
	return wrap(ignoreMissing(c.h.RouteDel(gr.route(index))), fmt.Sprintf("delete route %s via %s of link", gr.To, gr.Via), index)
}

// MarkRule is a policy routing rule that sends packets with a mark to the table of the same number.
type MarkRule struct {
	Mark uint32
	Six  bool // IPv6 rather than IPv4
}

func (m MarkRule) rule() *netlink.Rule {
	r, all := netlink.NewRule(), ^uint32(0)
	r.Family, r.Mark, r.Mask, r.Table, r.Priority = netlink.FAMILY_V4, m.Mark, &all, int(m.Mark), markRulePriority
	if m.Six {
		r.Family = netlink.FAMILY_V6
	}
	return r
}

// markRulePriority puts the rules before the main table and before the catch-all rules of VPNs.
const markRulePriority = 4789

// MarkRules lists the rules that have the form and priority used by AddMarkRule.
func (c *Conn) MarkRules() ([]MarkRule, error) {
	var out []MarkRule
	for _, family := range []int{netlink.FAMILY_V4, netlink.FAMILY_V6} {
		rules, err := dump(func() ([]netlink.Rule, error) { return c.h.RuleList(family) })
		if errors.Is(err, unix.EAFNOSUPPORT) {
			continue // a kernel without IPv6
		}
		if err != nil {
			return nil, fmt.Errorf("list routing rules: %w", err)
		}
		for _, r := range rules {
			if r.Mark != 0 && r.Table == int(r.Mark) && r.Priority == markRulePriority {
				out = append(out, MarkRule{r.Mark, family == netlink.FAMILY_V6})
			}
		}
	}
	return out, nil
}

// AddMarkRule adds a rule, unless it exists.
func (c *Conn) AddMarkRule(m MarkRule) error {
	if err := c.h.RuleAdd(m.rule()); err != nil && !errors.Is(err, unix.EEXIST) {
		return fmt.Errorf("add routing rule for mark %#x: %w", m.Mark, err)
	}
	return nil
}

// DeleteMarkRule removes a rule, if it exists.
func (c *Conn) DeleteMarkRule(m MarkRule) error {
	if err := ignoreMissing(c.h.RuleDel(m.rule())); err != nil {
		return fmt.Errorf("delete routing rule for mark %#x: %w", m.Mark, err)
	}
	return nil
}
