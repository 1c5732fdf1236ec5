package nl

import (
	"errors"
	"fmt"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// demoted is added to a route's metric, to rank the route after any route with a usual metric.
const demoted = 1 << 30

// WithDefaultsDemoted raises the metrics of the default routes while fn runs, so that fn can add default routes without
// a conflict. The old routes carry the traffic until fn adds its own, and replace fn's routes afterwards.
func (c *Conn) WithDefaultsDemoted(fn func() error) error {
	err := c.shiftDefaults(0, demoted)
	if err == nil {
		err = fn()
	}
	return errors.Join(err, c.PromoteDefaults())
}

// PromoteDefaults gives demoted default routes their metrics back, whichever process has demoted them.
func (c *Conn) PromoteDefaults() error { return c.shiftDefaults(demoted, 0) }

// shiftDefaults moves the default routes with a metric in [from, from+demoted) to the same position in [to,
// to+demoted).
func (c *Conn) shiftDefaults(from, to int) error {
	routes, err := dump(func() ([]netlink.Route, error) { return c.h.RouteList(nil, netlink.FAMILY_ALL) })
	if err != nil {
		return fmt.Errorf("list routes: %w", err)
	}

	for _, r := range routes {
		metric := r.Priority - from
		// The library gives an IP default route a /0 as its Dst. Only routes of other families lack Dst, and they are
		// skipped too, because Bits is then -1.
		if fromIPNet(r.Dst).Bits() != 0 || metric < 0 || metric >= demoted {
			continue
		}
		r.Flags &= unix.RTNH_F_ONLINK // the kernel rejects status flags, such as RTNH_F_LINKDOWN
		shifted := r
		shifted.Priority = to + metric
		err = errors.Join(err, c.swapRoute(r, shifted))
	}
	return err
}

// swapRoute adds one default route before it deletes the other.
func (c *Conn) swapRoute(from, to netlink.Route) error {
	err := c.h.RouteReplace(&to)
	if err == nil {
		err = c.h.RouteDel(&from)
	}
	if errors.Is(err, unix.ESRCH) { // the old route is already gone
		return nil
	}
	return wrap(err, "change the metric of the default route of link", from.LinkIndex)
}
