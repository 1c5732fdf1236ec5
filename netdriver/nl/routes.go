package nl

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/vishvananda/netlink"
)

// Routes returns the destinations and gateways in the main table, which address pools must avoid. It omits default
// routes, IPv6 link-local, multicast and loopback prefixes, and the routes of the named links.
func (c *Conn) Routes(except ...string) ([]netip.Prefix, error) {
	routes, err := dump(func() ([]netlink.Route, error) { return c.h.RouteList(nil, netlink.FAMILY_ALL) })
	if err != nil {
		return nil, err
	}

	for _, name := range except {
		link, err := c.Link(name)
		if err == nil {
			routes = slices.DeleteFunc(routes, func(r netlink.Route) bool { return r.LinkIndex == link.Index })
		} else if !errdefs.IsNotFound(err) {
			return nil, err
		}
	}

	var out []netip.Prefix
	seen := map[netip.Prefix]bool{}
	add := func(p netip.Prefix) {
		a := p.Addr()
		everywhere := a.Is6() && (a.IsLinkLocalUnicast() || a.IsMulticast() || a.IsLoopback())
		if p.IsValid() && p.Bits() > 0 && !everywhere && !seen[p] {
			out, seen[p] = append(out, p), true
		}
	}

	for _, r := range routes {
		if r.Dst != nil {
			add(fromIPNet(r.Dst))
		}
		if gw, ok := netip.AddrFromSlice(r.Gw); ok {
			add(netip.PrefixFrom(gw.Unmap(), gw.Unmap().BitLen()))
		}
	}
	return out, nil
}

// WatchRoutes calls changed after routes change in the calling thread's namespace, until ctx ends. A burst of changes
// causes one call.
func WatchRoutes(ctx context.Context, changed func()) error {
	return watch(ctx, "routes", netlink.RouteSubscribe, changed)
}

// WatchLinks is like WatchRoutes, for links.
func WatchLinks(ctx context.Context, changed func()) error {
	return watch(ctx, "links", netlink.LinkSubscribe, changed)
}

func watch[T any](ctx context.Context, what string, subscribe func(chan<- T, <-chan struct{}) error, changed func()) error {
	updates := make(chan T, 64)
	if err := subscribe(updates, ctx.Done()); err != nil {
		return fmt.Errorf("watch %s: %w", what, err)
	}

	for {
		select {
		case _, ok := <-updates:
			if !ok && ctx.Err() == nil {
				return fmt.Errorf("watch %s: the netlink subscription was closed", what)
			}
		case <-ctx.Done():
			return nil
		}

		over := time.After(debounce)
		for waiting := true; waiting; {
			select {
			case _, waiting = <-updates:
			case <-over:
				waiting = false
			}
		}
		changed()
	}
}

// debounce is how long changes are collected. An interface that comes up changes several routes.
const debounce = 200 * time.Millisecond
