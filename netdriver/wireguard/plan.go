package wireguard

import (
	"cmp"
	"net"
	"net/netip"
	"slices"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
)

// admit returns the spec's valid peers, normalized to the form in which the device reports them. It drops a peer whose
// key is zero or this host's. Of peers with the same key it keeps the key's previous owner, or else the first. A prefix
// goes to the first peer that lists it. known holds each peer's previous key and UDP endpoint, by ID.
func admit(spec Spec, known map[string]record) []Peer {
	holders := make(map[Key]string)
	for _, p := range spec.Peers {
		if _, taken := holders[p.Key]; !taken || known[p.ID].Key == p.Key {
			holders[p.Key] = p.ID
		}
	}
	delete(holders, Key{})
	delete(holders, spec.PrivateKey.Public())

	var peers []Peer
	admitted, routed := make(map[string]bool), make(map[netip.Prefix]bool)
	for _, p := range spec.Peers {
		if holder, ok := holders[p.Key]; !ok || holder != p.ID || admitted[p.ID] {
			continue
		}
		admitted[p.ID] = true

		var allowed []netip.Prefix
		for _, prefix := range p.Allowed {
			if prefix = prefix.Masked(); prefix.IsValid() && !routed[prefix] {
				routed[prefix] = true
				allowed = append(allowed, prefix)
			}
		}
		peers = append(peers, Peer{ID: p.ID, Key: p.Key, Endpoint: usable(p.Endpoint), Allowed: allowed})
	}
	return peers
}

// usable returns an endpoint in its plain form, or the zero value if nothing can be sent to it.
func usable(e netip.AddrPort) netip.AddrPort {
	addr := e.Addr().Unmap().WithZone("")
	if !addr.IsValid() || addr.IsUnspecified() || e.Port() == 0 {
		return netip.AddrPort{}
	}
	return netip.AddrPortFrom(addr, e.Port())
}

// plan returns the least change that gives a device the spec's key and peers.
func plan(spec Spec, have *wgtypes.Device, known map[string]record) wgtypes.Config {
	var change wgtypes.Config
	if Key(have.PublicKey) != spec.PrivateKey.Public() {
		change.PrivateKey = new(wgtypes.Key(spec.PrivateKey))
	}
	if have.FirewallMark != 0 { // this package sets no mark, so another program has
		change.FirewallMark = new(0)
	}

	entries := byKey(have)
	wanted := make(map[Key]bool)
	for _, p := range spec.Peers {
		wanted[p.Key] = true
		if step, needed := planPeer(p, entries, known[p.ID]); needed {
			change.Peers = append(change.Peers, step)
		}
	}

	// Removals come last, so that the addresses of a peer with a new key are never without an entry.
	for _, p := range have.Peers {
		if !wanted[Key(p.PublicKey)] {
			change.Peers = append(change.Peers, wgtypes.PeerConfig{PublicKey: p.PublicKey, Remove: true})
		}
	}
	return change
}

// planPeer returns the change to one peer's entry in the device, and whether any is needed.
func planPeer(p Peer, entries map[Key]wgtypes.Peer, known record) (step wgtypes.PeerConfig, needed bool) {
	entry, exists := entries[p.Key]
	step.PublicKey = wgtypes.Key(p.Key)

	// Prefer the endpoint in use, even under the peer's previous key, unless the spec names a new endpoint.
	// known.Learned is where the peer's packets last came from, and outlasts the device.
	endpoint := cmp.Or(endpointOf(entries[known.Key]), endpointOf(entry), known.Learned, p.Endpoint)
	if known.outdatedBy(p) {
		endpoint = p.Endpoint
	}
	if endpoint != endpointOf(entry) {
		step.Endpoint = net.UDPAddrFromAddrPort(endpoint)
	}

	// Replacing drops packets for a moment, so it is done only to take addresses away.
	allowed := allowedOf(entry)
	if step.ReplaceAllowedIPs = len(without(allowed, p.Allowed)) > 0; step.ReplaceAllowedIPs {
		allowed = nil
	}
	for _, prefix := range without(p.Allowed, allowed) {
		mask := net.CIDRMask(prefix.Bits(), prefix.Addr().BitLen())
		step.AllowedIPs = append(step.AllowedIPs, net.IPNet{IP: prefix.Addr().AsSlice(), Mask: mask})
	}

	// This package never enables these two settings, so another program has.
	meddled := entry.PresharedKey != wgtypes.Key{} || entry.PersistentKeepaliveInterval != 0
	if meddled {
		step.PresharedKey, step.PersistentKeepaliveInterval = new(wgtypes.Key), new(time.Duration)
	}
	return step, !exists || meddled || step.Endpoint != nil || step.ReplaceAllowedIPs || len(step.AllowedIPs) > 0
}

// splitRemovals separates the peer removals, which plan puts last, from the rest of a change.
func splitRemovals(change wgtypes.Config) (rest, removals wgtypes.Config) {
	if i := slices.IndexFunc(change.Peers, func(p wgtypes.PeerConfig) bool { return p.Remove }); i >= 0 {
		change.Peers, removals.Peers = change.Peers[:i], change.Peers[i:]
	}
	return change, removals
}

// size counts the things that a plan changes.
func size(change wgtypes.Config) int {
	return len(change.Peers) + count(change.PrivateKey != nil, change.FirewallMark != nil)
}

// deviceDrift counts the differences between a device and the spec that it was given. An endpoint that WireGuard has
// changed to follow a peer does not count: the records from remember tell plan that the spec's endpoints are not new.
func deviceDrift(given Spec, have *wgtypes.Device) int {
	return size(plan(given, have, remember(given.Peers, nil))) + count(have.ListenPort != int(given.Port))
}

func byKey(have *wgtypes.Device) map[Key]wgtypes.Peer {
	entries := make(map[Key]wgtypes.Peer, len(have.Peers))
	for _, p := range have.Peers {
		entries[Key(p.PublicKey)] = p
	}
	return entries
}

func endpointOf(p wgtypes.Peer) netip.AddrPort { return usable(p.Endpoint.AddrPort()) }

func allowedOf(p wgtypes.Peer) []netip.Prefix {
	var list []netip.Prefix
	for _, n := range p.AllowedIPs {
		addr, _ := netip.AddrFromSlice(n.IP)
		bits, _ := n.Mask.Size()
		list = append(list, netip.PrefixFrom(addr.Unmap(), bits))
	}
	return list
}

// without returns the prefixes of a list that are not among the others.
func without(list, others []netip.Prefix) []netip.Prefix {
	return slices.DeleteFunc(slices.Clone(list), func(p netip.Prefix) bool { return slices.Contains(others, p) })
}
