package nl

import (
	"context"
	"fmt"
	"net/netip"
	"reflect"
	"slices"
	"time"

	"github.com/containerd/errdefs"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Routes returns the destinations and gateways in the main table, which address pools must avoid. It omits default
// routes, IPv6 link-local, multicast and loopback prefixes, and the routes of the links whose names except accepts. It may be nil.
func (c *Conn) Routes(except func(link string) bool) ([]netip.Prefix, error) {
	routes, err := dump(func() ([]netlink.Route, error) { return c.h.RouteList(nil, netlink.FAMILY_ALL) })
	if err != nil {
		return nil, err
	}

	if except != nil {
		isExcepted := map[int]bool{}
		routes = slices.DeleteFunc(routes, func(r netlink.Route) bool {
			if _, isKnown := isExcepted[r.LinkIndex]; !isKnown && r.LinkIndex != 0 {
				link, err := c.LinkAt(r.LinkIndex)
				isExcepted[r.LinkIndex] = errdefs.IsNotFound(err) || except(link.Name) // a deleted link's routes are gone too
			}
			return isExcepted[r.LinkIndex]
		})
	}

	var out []netip.Prefix
	seen := map[netip.Prefix]bool{}
	add := func(p netip.Prefix) {
		a := p.Addr()
		isSpecial6 := a.Is6() && (a.IsLinkLocalUnicast() || a.IsMulticast() || a.IsLoopback())
		if p.IsValid() && p.Bits() > 0 && !isSpecial6 && !seen[p] {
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

// WatchRoutes calls changed after routes change in the calling thread's namespace, until ctx ends. Only the changes for which
// matters returns true count. A burst of them causes one call of changed.
func WatchRoutes(ctx context.Context, matters func(r Route, gone bool) bool, changed func()) error {
	return watch(ctx, "routes", netlink.RouteSubscribe, func(u netlink.RouteUpdate) bool {
		return matters(readRoute(u.Route), u.Type == unix.RTM_DELROUTE)
	}, changed)
}

// WatchLinks is like WatchRoutes, for links. The links that matters gets have no counts of their traffic.
func WatchLinks(ctx context.Context, matters func(l Link, gone bool) bool, changed func()) error {
	last := map[int]Link{}
	return watch(ctx, "links", netlink.LinkSubscribe, func(u netlink.LinkUpdate) bool {
		// Skip redundant events. A bridge repeats its ports' events as AF_BRIDGE, with less detail. A bridge also
		// reports its features whenever a port is added or removed, which changes no field of Link.
		l, gone := read(u.Link), u.Header.Type == unix.RTM_DELLINK
		l.Received, l.Sent = Traffic{}, Traffic{} // traffic is no change
		if u.Family == unix.AF_BRIDGE || (!gone && reflect.DeepEqual(l, last[l.Index])) {
			return false
		}

		last[l.Index] = l
		if gone {
			delete(last, l.Index)
		}
		return matters(l, gone)
	}, changed)
}

func always[T any](T) bool { return true }

// watch subscribes to netlink updates, and calls changed once for each burst of updates that matter.
func watch[T any](ctx context.Context, what string, subscribe func(chan<- T, <-chan struct{}) error, matters func(T) bool, changed func()) error {
	ctx, closeSocket := context.WithCancel(ctx) // a subscription that the kernel has overrun keeps its socket
	defer closeSocket()

	updates := make(chan T, 64)
	if err := subscribe(updates, ctx.Done()); err != nil {
		return fmt.Errorf("watch %s: %w", what, err)
	}

	var burstEnd <-chan time.Time // nil between bursts
	for {
		select {
		case u, ok := <-updates:
			if !ok && ctx.Err() == nil {
				return fmt.Errorf("watch %s: the netlink subscription was closed", what)
			}
			if ok && matters(u) && burstEnd == nil {
				burstEnd = time.After(debounce)
			}
		case <-burstEnd:
			burstEnd = nil
			changed()
		case <-ctx.Done():
			return nil
		}
	}
}

// debounce is how long changes are collected. An interface that comes up changes several routes.
const debounce = 200 * time.Millisecond
