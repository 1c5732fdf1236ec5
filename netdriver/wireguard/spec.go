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

// Spec is the desired state of this host's WireGuard device, which has a network namespace to itself.
type Spec struct {
	PrivateKey Key
	Port       uint16 // UDP, on all addresses of the host's namespace
	MTU        int
	Addresses  []netip.Prefix // IPv4. Their connected routes are the namespace's only ones, and choose the source address
	Forward    bool           // this host relays between its peers

	// Each peer supplies its own settings, so an invalid peer is skipped and does not fail the others. A peer is
	// invalid if its key is zero, this host's or another peer's. If two peers have the same key, the key's previous
	// owner is kept, or else the first peer.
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

// Changes reports the side effects of Set. It is valid even if Set returns an error.
type Changes struct {
	Namespace bool // the namespace was created, so sockets in a previous namespace no longer work
	Repaired  int  // the number of settings that other programs had changed since the last Set
}

// Status is what the device reports.
type Status struct {
	Userspace bool                  // wireguard-go stands in for the kernel
	Peers     map[string]PeerStatus // by Peer.ID
}

// PeerStatus is the device's state for one peer. A new peer key resets it, and SetEndpoint may too.
type PeerStatus struct {
	Endpoint       netip.AddrPort
	Handshake      time.Time // the latest; zero if there was none
	Received, Sent uint64    // bytes
}
