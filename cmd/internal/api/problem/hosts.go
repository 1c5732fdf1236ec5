package problem

import "github.com/minictl/minictl/cmd/internal/api"

// Problems of one host.
var (
	WrongClock = declare(Hosts, Problem{
		Code:     "clock",
		Severity: api.SeverityError,
		Headline: "The clock on {host} is wrong",
		Meaning:  "It is not set, or is over 30 s from the others. A mere jump is a note.",
		Cure:     "timedatectl set-ntp true",
		One:      "a clock is wrong",
	})

	HostNotReporting = declare(Hosts, Problem{
		Code:      "host-not-reporting",
		Severity:  api.SeverityWarning,
		Headline:  "{host} is up, but does not report its state",
		Meaning:   "Failures of its containers and of its visitors' requests would go unnoticed. It may be overloaded, or its disk may hang.",
		Remedy:    "Check its load, and read `journalctl -u minictl` there.",
		Diagnoses: hostDownOrDisconnections,
	})

	DiskFull = declare(Hosts, Problem{
		Code:     "disk-full",
		Severity: api.SeverityWarning,
		Headline: "The disk of {host} is nearly full",
		Meaning:  "Over 85 % of its bytes or inodes are used. With less than 512 MiB or 1,000 inodes free, this is an error.",
		Cure:     "minictl system df",
		One:      "1 disk nearly full",
		Many:     "%d disks nearly full",
	})

	DiskSlow = declare(Hosts, Problem{
		Code:     "disk-slow",
		Severity: api.SeverityWarning,
		Headline: "The disk of {host} is slow",
		Meaning:  "A flush of the cluster's state takes a second there. From 0.2 s this is a note.",
		Remedy:   "Managers whose flushes take 2 s elect no leader. Lighten the disk's load, or make another host a manager in its place.",
		One:      "1 disk slow",
		Many:     "%d disks slow",
	})

	SpaceReclaimed = declare(Hosts, Problem{
		Code:     "space-reclaimed",
		Severity: api.SeverityNote,
		Headline: "{host} has deleted its build cache or old images for lack of disk space",
		Meaning:  "That was within the last day.",
		Cure:     "minictl system df",
	})

	MemoryLow = declare(Hosts, Problem{
		Code:     "memory-low",
		Severity: api.SeverityWarning,
		Headline: "{host} is low on memory",
		Meaning:  "Less than 5 % is available.",
		Cure:     "minictl stats",
		One:      "1 host short of memory",
		Many:     "%d hosts short of memory",
	})

	ForwardingOff = declare(Hosts, Problem{
		Code:     "forwarding",
		Severity: api.SeverityError,
		Headline: "IP forwarding is off on {host}",
		Cure:     "sysctl -w net.ipv4.ip_forward=1",
	})

	TransitDropped = declare(Hosts, Problem{
		Code:     "transit-dropped",
		Severity: api.SeverityNote,
		Headline: "{host} has dropped packets between other machines",
		Meaning:  "That was within ten minutes, and only minictl has turned its IP forwarding on.",
		Remedy:   "On a router or a VPN gateway, set `ip-forward-no-drop`.",
	})

	MetadataRefused = declare(Hosts, Problem{
		Code:     "metadata-refused",
		Severity: api.SeverityNote,
		Headline: "{host} has refused a container at the cloud's metadata service",
		Meaning:  "That was within ten minutes. Many programs only try whether they run in a cloud.",
		Remedy:   "If it needs the machine's credentials, give it the label `io.minictl.cloud-metadata=true`.",
	})

	Firewall = declare(Hosts, Problem{
		Code:     "firewall",
		Severity: api.SeverityError,
		Headline: "The firewall of {host} drops container traffic",
		Meaning:  "Docker and ufw set such a FORWARD policy.",
		Remedy:   "Accept the bridge's packets.",
	})

	TunnelPortInUse = declare(Hosts, Problem{
		Code:     "tunnel-port-in-use",
		Severity: api.SeverityError,
		Headline: "Another program holds the VXLAN port on {host}",
		Remedy:   "Remove it, or choose another `--data-path-port`.",
	})

	KernelModule = declare(Hosts, Problem{
		Code:     "kernel-module",
		Severity: api.SeverityError,
		Headline: "{host} cannot load the vxlan module",
		Cure:     "modprobe vxlan",
		Remedy:   "Install the kernel's extra modules.",
	})

	PluginDown = declare(Hosts, Problem{
		Code:     "plugin-down",
		Severity: api.SeverityWarning,
		Headline: "The plugin of network {network} does not answer",
		Remedy:   "Start the plugin.",
	})

	SubnetOverlap = declare(Hosts, Problem{
		Code:     "subnet-overlap",
		Severity: api.SeverityWarning,
		Headline: "Network {network} hides a route",
		Meaning:  "Its subnet overlaps a LAN or a VPN.",
		Remedy:   "Recreate the network with another `--subnet`.",
	})

	HostOffNetwork = declare(Hosts, Problem{
		Code:     "host-off-network",
		Severity: api.SeverityNote,
		Headline: "A host's programs do not reach its containers on {network}",
		Meaning:  "The network's subnet overlaps a route that the host needs.",
		Remedy:   "Recreate the network with another subnet, if they have to.",
	})

	HostWarning = declare(Hosts, Problem{
		Code:     "host-warning",
		Severity: api.SeverityWarning,
		Headline: "A host warns of something",
		Meaning:  "Examples are a hung mount, and a port that is taken.",
		Remedy:   "Run `minictl --node HOST info`.",
		Diagnoses: []*Problem{
			Firewall, ForwardingOff, ControlPort, GossipPort, TunnelPort, TunnelDown, TunnelPortInUse, SubnetOverlap, PluginDown,
		},
	})

	UnsafeRunc = declare(Hosts, Problem{
		Code:     "unsafe-runc",
		Severity: api.SeverityNote,
		Headline: "Some hosts have a runc with known escapes",
		Remedy:   "Install a newer runc.",
	})

	MixedVersions = declare(Hosts, Problem{
		Code:     "mixed-versions",
		Severity: api.SeverityNote,
		Headline: "Hosts have different versions",
		Remedy:   "Finish the upgrade.",
	})
)
