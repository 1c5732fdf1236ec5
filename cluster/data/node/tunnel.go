package node

import (
	"crypto/sha256"
	"net/netip"

	"github.com/minictl/minictl/netdriver/private"
)

// Tunnel is a host's end of the WireGuard tunnels. It is zero until the cluster begins to encrypt.
type Tunnel struct {
	TunnelKey

	Userspace bool `json:"userspace,omitempty"` // its kernel lacks WireGuard
	Encrypted bool `json:"encrypted,omitempty"` // it sends and accepts nothing in clear, until it leaves the cluster
}

// Preparing reports whether the host has begun the switch to encryption, and still sends in clear.
func (t Tunnel) Preparing() bool { return t.Key != nil && !t.Encrypted }

// SwitchUnderWay is the message for a command that needs encryption while the hosts are still Preparing.
const SwitchUnderWay = "the switch to encryption is under way, and `minictl cluster status` says what it waits for"

// TunnelKey is the public half of a host's key; see package encryption.
type TunnelKey struct {
	Key        []byte `json:"key,omitempty"`
	Proof      []byte `json:"proof,omitempty"`      // a signature of the host's ID, made with the private half
	Generation uint64 `json:"generation,omitempty"` // the number of the key rotation that the key was made for
}

// HasPublicDataPath reports whether the host exchanges containers' packets at an address of the internet.
func (n Node) HasPublicDataPath() bool { return !n.Witness && private.IsPublic(n.DataPath) }

// TunnelAddr returns where other hosts send WireGuard's packets. The port is the control port plus one.
func (n Node) TunnelAddr() netip.AddrPort { return netip.AddrPortFrom(n.DataPath, n.Addr.Port()+1) }

// LocalTunnelAddr is TunnelAddr on the host's own LAN.
func (n Node) LocalTunnelAddr() netip.AddrPort {
	return netip.AddrPortFrom(n.LocalDataPath(), n.LocalAddr().Port()+1)
}

// Number returns the host's part of its addresses inside the tunnel: 24 bits, neither all zeros nor all ones. It follows from
// the ID, so that nobody has to assign it and no host can claim another's. Admission keeps it unique.
func (id ID) Number() uint32 {
	sum := sha256.Sum256([]byte(id))

	return 1 + (uint32(sum[0])<<16|uint32(sum[1])<<8|uint32(sum[2]))%(1<<24-2)
}

// ManagerEncrypts reports whether any manager sends only through its tunnel. Workers' records are not trusted for this.
func ManagerEncrypts(nodes map[ID]Node) bool {
	for _, n := range nodes {
		if n.Tunnel.Encrypted && !n.IsWorker() {
			return true
		}
	}

	return false
}
