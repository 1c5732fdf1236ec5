package nl

import (
	"errors"
	"fmt"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// demoted is a metric behind those that programs give their routes.
const demoted = 1 << 30

// WithDefaultsDemoted calls fn, which may add default routes as if there were none. The present ones carry the traffic until it
// does, and replace those of fn afterwards.
func (c *Conn) WithDefaultsDemoted(fn func() error) (err error) {
	routes, err := dump(func() ([]netlink.Route, error) { return c.h.RouteList(nil, netlink.FAMILY_ALL) })
	if err != nil {
		return fmt.Errorf("list routes: %w", err)
	}

	for _, r := range routes {
		if r.Dst != nil && fromIPNet(r.Dst).Bits() != 0 || r.Priority >= demoted {
			continue
		}
		r.Flags &= unix.RTNH_F_ONLINK // the kernel refuses those that report a state
		spare := r
		spare.Priority += demoted
		if err := c.swapRoute(r, spare); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, c.swapRoute(spare, r)) }()
	}
	return fn()
}

// swapRoute adds one default route before it deletes the other.
func (c *Conn) swapRoute(from, to netlink.Route) error {
	err := c.h.RouteReplace(&to)
	if err == nil {
		err = c.h.RouteDel(&from)
	}
	if errors.Is(err, unix.ESRCH) {
		return nil
	}
	return wrap(err, "change the metric of the default route of link", from.LinkIndex)
}
