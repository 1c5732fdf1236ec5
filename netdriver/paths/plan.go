package paths

import (
	"net/netip"
	"slices"

	"github.com/minictl/minictl/netdriver/wireguard"
)

// maxRelays is the number of hosts that may forward packets between others.
const maxRelays = 3

// Overhead is the bytes that WireGuard adds to a packet over IPv6. IPv4 needs 20 fewer, which leaves room for PPPoE and
// the like.
const Overhead = 80

// Spec is the desired state of this host's WireGuard tunnel to the other hosts.
type Spec struct {
	PrivateKey wireguard.Key
	Port       uint16 // UDP
	MTU        int    // of the paths between hosts, in bytes

	Self   Host
	Peers  []Host
	Relays []string // IDs of the hosts that forward, in the same order on every host; at most maxRelays are used
}

// Host is one end of a tunnel.
type Host struct {
	ID     string
	Number uint32 // unique, of 24 bits; the last three bytes of the host's addresses in the tunnel
	Key    wireguard.Key
	// Endpoints are the host's UDP addresses, which are tried in turn while the host does not answer. A host without
	// any has to send the first packet.
	Endpoints []netip.AddrPort
}

// endpoint returns the address for the nth attempt to reach the host, or the zero value if the host has none.
func (h Host) endpoint(n int) netip.AddrPort {
	if len(h.Endpoints) == 0 {
		return netip.AddrPort{}
	}

	return h.Endpoints[n%len(h.Endpoints)]
}

// A lane is one way between two hosts: direct, or through the first, second or third relay. Every host has one address
// in each lane, so a sender chooses the lane by the address that it sends to.
type lane int

const direct lane = 0

// firstOctet is the first byte of the direct lane's addresses. Lane addresses exist only in the tunnel's namespace.
// They are in the reserved range 240.0.0.0/4, so that they cannot be mistaken for real addresses.
const firstOctet = 248

// address returns a host's address in the lane.
func (l lane) address(number uint32) netip.Addr {
	return netip.AddrFrom4([4]byte{firstOctet + byte(l), byte(number >> 16), byte(number >> 8), byte(number)})
}

// prefix returns all addresses of the lane.
func (l lane) prefix() netip.Prefix { return netip.PrefixFrom(l.address(0), 8) }

// Addresses returns the addresses that a host's packets may come from inside the tunnel.
func Addresses(number uint32) (all []netip.Addr) {
	for l := range lane(maxRelays + 1) {
		all = append(all, l.address(number))
	}

	return all
}

// laneOf returns the lane that a host relays. ok is false if it is no relay.
func (s Spec) laneOf(id string) (l lane, ok bool) {
	i := slices.Index(s.Relays, id)

	return lane(i + 1), 0 <= i && i < maxRelays
}

// relayOf returns the ID of a lane's relay, or "".
func (s Spec) relayOf(l lane) string {
	if l == direct || int(l) > len(s.Relays) {
		return ""
	}

	return s.Relays[l-1]
}

// lanesTo returns the lanes that may lead to a peer, best first.
func (s Spec) lanesTo(id string) []lane {
	lanes := []lane{direct}
	for _, p := range s.Peers {
		if l, ok := s.laneOf(p.ID); ok && p.ID != id {
			lanes = append(lanes, l)
		}
	}
	slices.Sort(lanes)

	return lanes
}

// distinct returns s without the peers that have the key or the number of this host or of an earlier peer. WireGuard would give
// one of them the other's packets.
func (s Spec) distinct() Spec {
	keys, numbers := map[wireguard.Key]bool{s.PrivateKey.Public(): true}, map[uint32]bool{s.Self.Number: true}
	s.Peers = slices.DeleteFunc(slices.Clone(s.Peers), func(p Host) bool {
		if keys[p.Key] || numbers[p.Number] {
			return true
		}
		keys[p.Key], numbers[p.Number] = true, true

		return false
	})

	return s
}

// device returns the desired state of the WireGuard device. A relay's allowed IPs include its whole lane. Any other
// peer is allowed only its own addresses.
func (s Spec) device() wireguard.Spec {
	own, relays := s.laneOf(s.Self.ID)
	d := wireguard.Spec{PrivateKey: s.PrivateKey, Port: s.Port, MTU: s.MTU - Overhead, Forward: relays}
	for _, a := range Addresses(s.Self.Number) {
		d.Addresses = append(d.Addresses, netip.PrefixFrom(a, 8))
	}

	for _, h := range s.Peers {
		p := wireguard.Peer{ID: h.ID, Key: h.Key, Allowed: []netip.Prefix{netip.PrefixFrom(direct.address(h.Number), 32)}}
		if len(h.Endpoints) > 0 {
			p.Endpoint = h.Endpoints[0]
		}

		if relays { // this host is a relay, so it also exchanges packets with the peer in the lane that it relays
			p.Allowed = append(p.Allowed, netip.PrefixFrom(own.address(h.Number), 32))
		}
		if l, ok := s.laneOf(h.ID); ok {
			p.Allowed = append(p.Allowed, l.prefix())
		}

		d.Peers = append(d.Peers, p)
	}

	return d
}
