package hostlink

import (
	"cmp"
	"context"
	"net/netip"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/firewall"
	"github.com/minictl/minictl/netdriver/nl"
)

// recordPeers notes which containers' addresses are translated differently from now on. h.mu must be held.
func (h *Host) recordPeers(rules []firewall.HostNetwork) {
	peers := map[netip.Addr]firewall.HostPeer{}
	for _, n := range rules {
		for _, p := range n.Containers {
			peers[p.Address] = p
		}
	}

	for _, addresses := range []map[netip.Addr]firewall.HostPeer{peers, h.peers} {
		for a := range addresses {
			if peers[a] != h.peers[a] {
				h.changed[a] = true
			}
		}
	}
	h.peers = peers
}

// EndStaleFlows deletes the conntrack entries whose translation Set has outdated. Their packets would go on to a hidden address that
// another network's container has by now, or miss a container that has started since the first SYN. The search is slow on a busy
// host, so it is no part of Set.
func (h *Host) EndStaleFlows(ctx context.Context) error {
	h.mu.Lock()
	peers, changed := h.peers, h.changed
	h.changed = map[netip.Addr]bool{}
	h.mu.Unlock()
	if len(changed) == 0 {
		return nil
	}

	isOutdated := func(address, translated netip.Addr) bool {
		return changed[address] && translated != cmp.Or(peers[address].Hidden, address)
	}
	_, err := nl.DeleteFlows(ctx, func(f nl.Flow) bool {
		destination := f.Orig.Dst.Addr()
		if isOutdated(destination, f.Reply.Src.Addr()) {
			return true
		}
		if p, isPeer := peers[destination]; isPeer && changed[destination] && !p.Hidden.IsValid() {
			return f.Reply.Dst.Addr() != p.Gateway // the veth carries no reply to another address
		}

		// A container's TCP connection to the host works on with its old translation.
		isTranslated := f.Reply.Src != f.Orig.Dst
		return f.Proto != unix.IPPROTO_TCP && isTranslated && isOutdated(f.Reply.Dst.Addr(), f.Orig.Src.Addr())
	})
	return err
}
