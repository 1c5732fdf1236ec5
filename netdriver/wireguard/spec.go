package wireguard

import (
	"net/netip"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
)

// Key is a private or a public X25519 key.
type Key [32]byte

// Public returns the public key of a private one. Any 32 bytes are a private key: they are clamped as RFC 7748 says.
func (k Key) Public() Key { return Key(wgtypes.Key(k).PublicKey()) }

// Spec is the whole wish for the device.
type Spec struct {
	PrivateKey Key
	Port       uint16 // UDP, on all addresses of the host's namespace
	MTU        int
	Addresses  []netip.Prefix // IPv4. Their connected routes are the namespace's only ones, and choose the source address
	Forward    bool           // this host relays between its peers

	// Peers describe themselves, so a bad one must not fail the others. A peer is left out if its key is zero, this host's or
	// another peer's. Of two with one key, the one that had it before stays, or else the first.
	Peers []Peer
}

// Peer is another host.
type Peer struct {
	ID  string // stays when Key changes
	Key Key

	// Endpoint is where to try first, if that is known. WireGuard then follows the peer's packets, so the value is applied again
	// only when it changes.
	Endpoint netip.AddrPort

	// Allowed are the addresses that are sent to the peer and accepted from it. Of two peers with one prefix, the first has it.
	Allowed []netip.Prefix
}

// Changes tells what Set did that its caller has to know. It is valid beside an error, too.
type Changes struct {
	Namespace bool // it was made anew: sockets in the old one are dead
	Repaired  int  // things that others had changed since the last Set
}

// Status is what the device reports.
type Status struct {
	Userspace bool                  // wireguard-go stands in for the kernel
	Peers     map[string]PeerStatus // by Peer.ID
}

// PeerStatus is what the device knows of a peer. A change of its key starts it from zero, and so may SetEndpoint.
type PeerStatus struct {
	Endpoint       netip.AddrPort
	Handshake      time.Time // the latest; zero if there was none
	Received, Sent uint64    // bytes
}
