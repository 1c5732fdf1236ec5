package hostlink

import (
	"cmp"
	"context"
	"net/netip"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/firewall"
	"github.com/minictl/minictl/netdriver/nl"
)

// recordArrivals notes which containers' addresses are translated differently from now on. h.mu must be held.
func (h *Host) recordArrivals(rules []firewall.HostNetwork) {
	arrival := map[netip.Addr]netip.Addr{}
	for _, n := range rules {
		for _, p := range n.Containers {
			arrival[p.Address] = cmp.Or(p.Hidden, p.Address)
		}
	}

	for _, addresses := range []map[netip.Addr]netip.Addr{arrival, h.arrival} {
		for a := range addresses {
			if arrival[a] != h.arrival[a] {
				h.changed[a] = true
			}
		}
	}
	h.arrival = arrival
}

// EndStaleFlows deletes the conntrack entries whose translation Set has outdated. A flow of datagrams may never end, and would go on
// to a hidden address that another network's container has by now. The search is slow on a busy host, so it is no part of Set.
func (h *Host) EndStaleFlows(ctx context.Context) error {
	h.mu.Lock()
	arrival, changed := h.arrival, h.changed
	h.changed = map[netip.Addr]bool{}
	h.mu.Unlock()
	if len(changed) == 0 {
		return nil
	}

	isOutdated := func(address, translated netip.Addr) bool {
		return changed[address] && translated != cmp.Or(arrival[address], address)
	}
	_, err := nl.DeleteFlows(ctx, func(f nl.Flow) bool {
		toContainer := isOutdated(f.Orig.Dst.Addr(), f.Reply.Src.Addr())
		toGateway := f.Reply.Src != f.Orig.Dst && isOutdated(f.Reply.Dst.Addr(), f.Orig.Src.Addr())
		return f.Proto != unix.IPPROTO_TCP && (toContainer || toGateway)
	})
	return err
}
