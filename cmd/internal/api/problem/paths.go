package problem

import "github.com/minictl/minictl/cmd/internal/api"

// Problems of the network between hosts.
var (
	HostsCut = declare(Paths, Problem{
		Code:     "hosts-cut",
		Severity: api.SeverityError,
		Headline: "Some hosts cannot reach {host}",
		Meaning:  "Other hosts can.",
		Remedy:   "Check the link and the routes between them.",
	})

	ControlPort = declare(Paths, Problem{
		Code:     "control-port",
		Severity: api.SeverityError,
		Headline: "Control connections between hosts are blocked",
		Meaning:  "A host answers pings, but not on TCP port 7946.",
		Remedy:   "Open the port in the host's firewall or the security group.",
	})

	GossipPort = declare(Paths, Problem{
		Code:     "gossip-port",
		Severity: api.SeverityError,
		Headline: "Gossip between hosts is blocked",
		Meaning:  "Without UDP port 7946, hosts notice each other's failures later.",
		Remedy:   "Open the port in the host's firewall or the security group.",
	})

	TunnelPort = declare(Paths, Problem{
		Code:     "tunnel-port",
		Severity: api.SeverityError,
		Headline: "Container traffic between hosts is blocked",
		Meaning:  "It uses UDP port 4789, or 7947 if encrypted. This is a warning while a relay carries it.",
		Remedy:   "Open the port. If the network itself uses 4789, choose another `--data-path-port`.",
	})

	TunnelDown = declare(Paths, Problem{
		Code:     "tunnel-down",
		Severity: api.SeverityError,
		Headline: "A WireGuard tunnel does not work",
		Meaning:  "No port is seen to be blocked. Another program may hold UDP port 7947.",
		Remedy:   "Read the daemon's log on both hosts.",
	})

	NoRelay = declare(Paths, Problem{
		Code:     "no-relay",
		Severity: api.SeverityError,
		Headline: "Hosts that only dial out have no relay",
		Meaning:  "No live manager that runs containers can be dialled.",
		Remedy:   "Start or promote such a manager.",
	})

	RelayLost = declare(Paths, Problem{
		Code:           "relay-lost",
		Severity:       api.SeverityError,
		Headline:       "Hosts that only dial out cannot reach each other",
		Meaning:        "They are up, but no manager relays their containers' traffic.",
		Remedy:         "Start or promote a manager that can be dialled.",
		One:            "some hosts' containers cannot reach each other",
		ExplainedBy:    []Cause{{HostDown, DownHost}},
		Diagnoses:      hostDownOrDisconnections,
		NeedsDiagnosis: true,
	})

	AddressTranslated = declare(Paths, Problem{
		Code:     "address-translated",
		Severity: api.SeverityError,
		Headline: "Container traffic from {host} arrives from another address",
		Meaning:  "There is NAT that the cluster does not know of.",
		Remedy:   "Run `minictl cluster advertise` with `--data-path-addr` there.",
	})

	ReversePath = declare(Paths, Problem{
		Code:     "reverse-path",
		Severity: api.SeverityError,
		Headline: "The reverse path filter of {host} drops container traffic",
		Meaning:  "Its route back uses another interface.",
		Remedy:   "Set the interface's `rp_filter` to 2.",
	})

	PathMTU = declare(Paths, Problem{
		Code:     "path-mtu",
		Severity: api.SeverityError,
		Headline: "Large packets between hosts are lost",
		Meaning:  "Connections open, and transfers stall.",
		Remedy:   "Lower the interface's MTU. In an encrypted cluster, run `minictl cluster update --data-path-mtu N`.",
	})

	ChecksumOffload = declare(Paths, Problem{
		Code:     "checksum-offload",
		Severity: api.SeverityError,
		Headline: "Checksum offload on {host} corrupts container traffic",
		Meaning:  "Pings work, but TCP and UDP do not.",
		Remedy:   "Run `ethtool -K INTERFACE tx off` there.",
	})

	SegmentationOffload = declare(Paths, Problem{
		Code:     "segmentation-offload",
		Severity: api.SeverityError,
		Headline: "Segmentation offload on {host} corrupts container traffic",
		Meaning:  "Connections open, and transfers stall.",
		Remedy:   "Turn off the card's tunnel segmentation with `ethtool`.",
	})

	NoPath = declare(Paths, Problem{
		Code:           "no-path",
		Severity:       api.SeverityError,
		Headline:       "Containers on {host} cannot reach other hosts",
		Meaning:        "The hosts are up, but their tunnel does not answer.",
		Cure:           "minictl doctor",
		One:            "some hosts' containers cannot reach each other",
		Diagnoses:      hostDownOrDisconnections,
		NeedsDiagnosis: true,
	})

	EncryptionUnfinished = declare(Paths, Problem{
		Code:           "encryption-unfinished",
		Severity:       api.SeverityWarning,
		Headline:       "The switch to encryption is unfinished",
		Cure:           "minictl doctor",
		One:            "the switch to encryption is unfinished",
		ExplainedBy:    []Cause{{HostDown, SameHost}},
		Diagnoses:      hostDownOrDisconnections,
		NeedsDiagnosis: true,
	})

	PlainTextRefused = declare(Paths, Problem{
		Code:     "plain-text-refused",
		Severity: api.SeverityError,
		Headline: "A host with a public address needs encryption",
		Meaning:  "Its address has changed in an unencrypted cluster, so its containers are cut off from the other hosts.",
		Cure:     "minictl cluster update --encrypt",
		One:      "a host with a public address needs encryption",
	})

	Unencrypted = declare(Paths, Problem{
		Code:     "in-clear",
		Severity: api.SeverityNote,
		Headline: "Container traffic crosses the internet unencrypted",
		Meaning:  "A host's data path has a public address, and `--encrypt=false` has allowed that.",
		Cure:     "minictl cluster update --encrypt",
	})

	FastPath = declare(Paths, Problem{
		Code:     "fast-path",
		Severity: api.SeverityNote,
		Headline: "The fast path is active on all hosts",
		Meaning:  "Overlay packets skip most firewall rules.",
		Remedy:   "`minictl cluster update --fast-path=false` turns it off.",
	})

	FastPathPartial = declare(Paths, Problem{
		Code:     "fast-path-partial",
		Severity: api.SeverityNote,
		Headline: "The fast path is not active everywhere",
		Meaning:  "The other packets take the usual path.",
		Remedy:   "Remove the cause that is named, or turn it off with `minictl cluster update --fast-path=false`.",
	})

	UserspaceWireGuard = declare(Paths, Problem{
		Code:     "userspace-wireguard",
		Severity: api.SeverityNote,
		Headline: "Some hosts encrypt with wireguard-go",
		Meaning:  "It is several times slower than the kernel's WireGuard.",
		Remedy:   "Upgrade to Linux 5.6 or later.",
	})

	BehindNAT = declare(Paths, Problem{
		Code:     "behind-nat",
		Severity: api.SeverityNote,
		Headline: "{host} is probably behind NAT",
		Meaning:  "Only `doctor --host` reports this.",
		Remedy:   "Give `--advertise-addr`, or let the host dial out.",
	})
)
