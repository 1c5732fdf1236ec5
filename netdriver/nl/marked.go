package nl

import (
	"errors"
	"fmt"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Way is where packets to a destination go, by a device that Ways was asked of. Those of a mark of their own have a table of
// its number, and a rule that leads them there.
type Way struct {
	To   netip.Prefix
	Via  netip.Addr
	Mark uint32 // 0: the main table
}

// Ways lists the routes of a device that lead through a gateway, in all tables.
func (c *Conn) Ways(index int) ([]Way, error) {
	filter := &netlink.Route{LinkIndex: index, Table: unix.RT_TABLE_UNSPEC}
	var out []Way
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
			w := Way{To: fromIPNet(r.Dst), Via: via.Unmap()}
			if !w.To.IsValid() {
				w.To = everywhere(w.Via)
			}
			if r.Table != unix.RT_TABLE_MAIN {
				w.Mark = uint32(r.Table)
			}
			out = append(out, w)
		}
	}
	return out, nil
}

// everywhere is all of an address's family.
func everywhere(a netip.Addr) netip.Prefix {
	if a.Is4() {
		return netip.PrefixFrom(netip.IPv4Unspecified(), 0)
	}
	return netip.PrefixFrom(netip.IPv6Unspecified(), 0)
}

func (w Way) route(index int) *netlink.Route {
	return &netlink.Route{LinkIndex: index, Dst: toIPNet(w.To.Masked()), Gw: w.Via.AsSlice(), Table: int(w.Mark)}
}

// SetWay states a route of a device, in place of one to the same destination in the same table.
func (c *Conn) SetWay(index int, w Way) error {
	return wrap(c.h.RouteReplace(w.route(index)), fmt.Sprintf("set route %s via %s of link", w.To, w.Via), index)
}

// DeleteWay removes a route of a device; nil if there is none.
func (c *Conn) DeleteWay(index int, w Way) error {
	return wrap(absent(c.h.RouteDel(w.route(index))), fmt.Sprintf("delete route %s via %s of link", w.To, w.Via), index)
}

// Marked is a rule by which packets with a mark are routed by the table of its number.
type Marked struct {
	Mark uint32
	Six  bool // of IPv6
}

func (m Marked) rule() *netlink.Rule {
	r, all := netlink.NewRule(), ^uint32(0)
	r.Family, r.Mark, r.Mask, r.Table, r.Priority = netlink.FAMILY_V4, m.Mark, &all, int(m.Mark), markedPriority
	if m.Six {
		r.Family = netlink.FAMILY_V6
	}
	return r
}

// markedPriority puts the rules before the main table and before those of VPNs, which take all that is not their own.
const markedPriority = 4789

// MarkedRules lists the rules of that form.
func (c *Conn) MarkedRules() ([]Marked, error) {
	var out []Marked
	for _, family := range []int{netlink.FAMILY_V4, netlink.FAMILY_V6} {
		rules, err := dump(func() ([]netlink.Rule, error) { return c.h.RuleList(family) })
		if errors.Is(err, unix.EAFNOSUPPORT) {
			continue // a kernel without IPv6
		}
		if err != nil {
			return nil, fmt.Errorf("list routing rules: %w", err)
		}
		for _, r := range rules {
			if r.Mark != 0 && r.Table == int(r.Mark) && r.Priority == markedPriority {
				out = append(out, Marked{r.Mark, family == netlink.FAMILY_V6})
			}
		}
	}
	return out, nil
}

// AddMarkedRule adds a rule; nil if it is there.
func (c *Conn) AddMarkedRule(m Marked) error {
	if err := c.h.RuleAdd(m.rule()); err != nil && !errors.Is(err, unix.EEXIST) {
		return fmt.Errorf("add routing rule for mark %#x: %w", m.Mark, err)
	}
	return nil
}

// DeleteMarkedRule removes a rule; nil if there is none.
func (c *Conn) DeleteMarkedRule(m Marked) error {
	if err := absent(c.h.RuleDel(m.rule())); err != nil {
		return fmt.Errorf("delete routing rule for mark %#x: %w", m.Mark, err)
	}
	return nil
}
