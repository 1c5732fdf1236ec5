package api

import "net/netip"

// HostPort is a port that a container or a service publishes on a host.
type HostPort struct {
	Publisher string     // the container's or the service's name
	Protocol  string     // tcp, udp or sctp
	Address   netip.Addr `json:",omitzero"` // unset: all addresses; 0.0.0.0 or ::, all of that family
	Number    uint16
}

// FirewallCheck is the body of POST /cluster/firewall. It has one of its fields.
type FirewallCheck struct {
	// OfServices are published already. The answer has the hosts that close them to all. Number 0 is any of a service's ports.
	OfServices []HostPort `json:",omitempty"`
	// Planned are ports of this host that bypass its firewall today. The answer has all that the firewall would or may close.
	Planned []HostPort `json:",omitempty"`
}

// FirewalledPort is a range of published ports that a chain of a host's own firewall closes.
type FirewalledPort struct {
	Host        string `json:",omitempty"` // name; empty for the host that answers
	Publisher   string
	Protocol    string
	First, Last uint16
	Address     netip.Addr `json:",omitzero"` // as in HostPort

	Extent string // PortClosed, PortRestricted or PortMayBeClosed
	ByName bool   `json:",omitempty"` // a rule denies these very ports; otherwise they meet the default denial

	Firewall             string // ufw, firewalld, iptables or nft
	Family, Table, Chain string // as nft prints them
}

// The values of FirewalledPort.Extent.
const (
	PortClosed      = "closed"     // to all other machines
	PortRestricted  = "restricted" // to some sources or interfaces
	PortMayBeClosed = "unknown"    // the rules cannot be evaluated
)
