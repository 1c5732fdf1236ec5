// Package doctor explains why hosts and containers cannot reach each other. It turns observations from both ends into
// findings, each with a one-sentence cause and the command that cures it. It is pure; package survey collects the
// observations.
//
// A failure at one layer explains the failures above it, so only the lowest failing layer of each path is reported.
package doctor

import (
	"net/netip"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
)

// Facts holds what hosts report about themselves and the results of the probes between them. Hosts exchange it as JSON,
// so fields may be added but must keep their meaning.
type Facts struct {
	Hosts []Host `json:"hosts"`
	Paths []Path `json:"ways"`
}

// Between returns the facts about the paths between two hosts, without the hosts' unrelated problems.
func (f Facts) Between(a, b string) Facts {
	var out Facts
	for _, h := range f.Hosts {
		if h.Name == a || h.Name == b {
			h.ClockOffset, h.NoForward, h.Obstacles, h.NoLeader, h.Overlaps, h.Plugins = 0, false, nil, false, nil, nil
			h.OffNetworks = nil
			h.Transit, h.MetadataRefusals = nil, nil
			out.Hosts = append(out.Hosts, h)
		}
	}
	for _, w := range f.Paths {
		if w.From == a && w.To == b || w.From == b && w.To == a {
			out.Paths = append(out.Paths, w)
		}
	}
	return out
}

// Host is a host's report about itself. A host that has never responded has only a name and addresses.
type Host struct {
	Name      string         `json:"name"`
	Responded bool           `json:"heard"`
	Addr      netip.AddrPort `json:"addr,omitzero"`     // cluster port, TCP and UDP
	DataPath  netip.AddrPort `json:"dataPath,omitzero"` // VXLAN port, UDP
	Witness   bool           `json:"witness,omitempty"` // a witness has no tunnels
	Worker    bool           `json:"worker,omitempty"`  // its word counts only against itself; unset in a host's own report
	MTU       int            `json:"mtu,omitempty"`     // of the interface that has DataPath, in bytes
	Device    string         `json:"device,omitempty"`  // that interface

	DialOut   bool           `json:"dialOut,omitempty"`   // no packet reaches its addresses from outside its LAN
	WireGuard netip.AddrPort `json:"wireGuard,omitzero"`  // UDP; unset until it has a key
	Encrypted bool           `json:"encrypted,omitempty"` // its VXLAN port is inside the tunnel
	Fault     string         `json:"fault,omitempty"`     // why it could not set WireGuard up

	// ClockOffset is how far the host's clock is ahead of the asking host's.
	ClockOffset time.Duration `json:"ahead,omitempty"`
	NoForward   bool          `json:"noForward,omitempty"`   // net.ipv4.ip_forward is off
	Refusals    []Refusal     `json:"refusals,omitempty"`    // cluster ports that its firewall blocks
	Obstacles   []Obstacle    `json:"obstacles,omitempty"`   // container traffic that its firewall blocks
	NoLeader    bool          `json:"undecided,omitempty"`   // it has no contact with a leader
	Overlaps    []Overlap     `json:"overlaps,omitempty"`    // networks that hide one of its routes
	OffNetworks []Overlap     `json:"offNetworks,omitempty"` // networks with one interface that the host itself stays off
	NoTunnel    string        `json:"noTunnel,omitempty"`    // on the wire, the Code of problem.KernelModule or TunnelPortInUse

	Transit          []Transit         `json:"transit,omitempty"`          // other machines' packets that it has dropped in the last minutes
	MetadataRefusals []MetadataRefusal `json:"metadataRefusals,omitempty"` // in the last minutes

	// Plugins says, by network name, which plugin does not answer. Only the host's own survey has it.
	Plugins map[string]string `json:"plugins,omitempty"`
}

// Refusal is a firewall chain that drops packets to a port of its own host, or of other hosts if Out is set.
type Refusal struct {
	Firewall string `json:"firewall"` // ufw, firewalld, iptables, docker or nft
	Family   string `json:"family"`   // ip, ip6 or inet
	Table    string `json:"table"`
	Chain    string `json:"chain"`
	Out      bool   `json:"out,omitempty"`
	Port     Port   `json:"port"`
}

// Port is a port that must be open between the hosts of a cluster.
type Port struct {
	Proto  string `json:"proto"` // tcp or udp
	Number uint16 `json:"number"`
}

// Obstacle describes a firewall rule that blocks the traffic of a host's own containers.
type Obstacle struct {
	Cause string `json:"cause"`
	Cure  string `json:"cure"`
	Undo  string `json:"undo,omitempty"`
}

// Overlap is a network whose subnet covers one of the host's routes.
type Overlap struct {
	Network string       `json:"network"`
	Subnet  netip.Prefix `json:"subnet"`
	Route   netip.Prefix `json:"route"`
}

// Path holds the results of the probes from one host to another.
type Path struct {
	From string `json:"from"`
	To   string `json:"to"`

	Control Contact `json:"control"`         // TCP connection to the cluster port
	Pings   bool    `json:"pings,omitempty"` // To answers pings; set only if Control failed
	Refused string  `json:"refused,omitempty"`
	Clone   bool    `json:"clone,omitempty"` // refused because another live host has From's node key

	Gossip     Packets `json:"gossip"`          // UDP to the cluster port
	Tunnel     Packets `json:"tunnel"`          // UDP to the VXLAN port
	WatchError string  `json:"blind,omitempty"` // why To could not watch for probes

	Measured  api.Path `json:"measured,omitzero"`   // by the daemon's continual probes
	WireGuard bool     `json:"wireGuard,omitempty"` // both ends have a tunnel, and Measured describes that
	Knock     Packets  `json:"knock,omitzero"`      // UDP to WireGuard's port
	Inside    bool     `json:"inside,omitempty"`    // Tunnel's probes went through WireGuard
	Switching bool     `json:"switching,omitempty"` // only one end encrypts, so Tunnel was not tried
	NoRelay   bool     `json:"noRelay,omitempty"`   // both ends only dial out, and no live host can relay

	PlainRefused bool `json:"plainRefused,omitempty"` // one end has a public address and must not send in clear, so Tunnel was not tried

	// MTU is the smaller of the two interfaces' MTUs, or the cluster's if Inside. PathMTU is the size of the largest packet that arrived.
	MTU     int `json:"mtu,omitempty"`
	PathMTU int `json:"carries,omitempty"`
	// Fragments means that packets larger than PathMTU arrive too, in pieces.
	Fragments bool `json:"fragments,omitempty"`

	// Plain packets arrived, but none that relied on this offload of From's network card did.
	BadChecksum     bool `json:"badChecksum,omitempty"`
	BadSegmentation bool `json:"badSegmentation,omitempty"`
}

// Contact is the outcome of a TCP connection attempt.
type Contact string

// Outcomes of a connection attempt.
const (
	Answered    Contact = "answered"
	Closed      Contact = "closed"      // connection refused
	Silent      Contact = "silent"      // timed out
	Unreachable Contact = "unreachable" // no route to host
)

// Packets is the outcome of a series of UDP probes.
type Packets struct {
	Tried      bool       `json:"tried,omitempty"`
	BlockedOut bool       `json:"held,omitempty"`    // the sender's firewall dropped them all
	Arrived    bool       `json:"arrived,omitempty"` // seen on the receiver's interface; unset for gossip
	Accepted   bool       `json:"taken,omitempty"`   // they passed the receiver's firewall
	Source     netip.Addr `json:"source,omitzero"`   // the source address that the receiver saw
	RPFiltered bool       `json:"astray,omitempty"`  // dropped by the receiver's rp_filter
}
