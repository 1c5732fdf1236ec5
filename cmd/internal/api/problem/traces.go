package problem

import "github.com/minictl/minictl/cmd/internal/api"

// Problems that doctor finds on the way to a container or a service.
var (
	NoContainer = declare(Traces, Problem{
		Code:     "no-container",
		Severity: api.SeverityError,
		Headline: "No container is named {name}",
		Cure:     "minictl cluster ps -a",
	})

	NotRunning = declare(Traces, Problem{
		Code:     "not-running",
		Severity: api.SeverityError,
		Headline: "{container} is not running",
		Cure:     "minictl start {container}",
	})

	NoCommonNetwork = declare(Traces, Problem{
		Code:     "no-common-network",
		Severity: api.SeverityError,
		Headline: "{container} shares no network with the source",
		Remedy:   "Connect one to the other's user-defined network.",
	})

	NetworkClosed = declare(Traces, Problem{
		Code:     "network-closed",
		Severity: api.SeverityError,
		Headline: "Network {network} is closed to workers' own containers",
		Remedy:   "Run the container on a manager or as a service, or open the network.",
	})

	NetworkHub = declare(Traces, Problem{
		Code:     "network-hub",
		Severity: api.SeverityError,
		Headline: "Network {network} lets stacks reach only its hubs",
		Remedy:   "Put the two on a second network, or remove the hubs.",
	})

	NoName = declare(Traces, Problem{
		Code:     "no-name",
		Severity: api.SeverityError,
		Headline: "The name {name} does not resolve to its address",
		Remedy:   "Restart the source, or look for another container with that name.",
	})

	ResolvConf = declare(Traces, Problem{
		Code:     "resolv-conf",
		Severity: api.SeverityError,
		Headline: "{container} uses another name server",
		Remedy:   "Put 127.0.0.11 back into its /etc/resolv.conf, and use `--dns`.",
	})

	StaleRows = declare(Traces, Problem{
		Code:     "rows",
		Severity: api.SeverityWarning,
		Headline: "{host} has a stale forwarding entry",
		Meaning:  "Another program has changed an FDB or neighbour entry.",
		Remedy:   "Wait: it is repaired within 30 s.",
	})

	ICCDisabled = declare(Traces, Problem{
		Code:     "icc-disabled",
		Severity: api.SeverityError,
		Headline: "Network {network} blocks traffic between its containers",
		Meaning:  "It has `enable_icc=false`.",
		Remedy:   "Use another network.",
	})

	BridgeNetfilter = declare(Traces, Problem{
		Code:     "bridge-netfilter",
		Severity: api.SeverityError,
		Headline: "A firewall drops traffic within network {network}",
		Meaning:  "`br_netfilter` exposes bridged traffic to its rules.",
		Remedy:   "Accept the bridge's packets.",
	})

	PromiscuousMode = declare(Traces, Problem{
		Code:     "promiscuous-mode",
		Severity: api.SeverityError,
		Headline: "Frames of the macvlan network {network} are dropped",
		Meaning:  "A hypervisor or a switch filters the containers' MAC addresses.",
		Remedy:   "Allow promiscuous mode, or use an overlay.",
	})

	ListensOnLoopback = declare(Traces, Problem{
		Code:     "listens-on-loopback",
		Severity: api.SeverityError,
		Headline: "{name} listens only on one address",
		Remedy:   "Have the program bind 0.0.0.0.",
	})

	NoListener = declare(Traces, Problem{
		Code:     "no-listener",
		Severity: api.SeverityError,
		Headline: "Nothing in {name} listens on the port",
		Remedy:   "Correct the port, or read the program's log.",
	})

	FirewallInside = declare(Traces, Problem{
		Code:     "firewall-inside",
		Severity: api.SeverityError,
		Headline: "A port of {container} times out",
		Meaning:  "A firewall in the container blocks it, or the program accepts no connections.",
		Remedy:   "Read its log and its rules.",
	})

	PluginPath = declare(Traces, Problem{
		Code:     "plugin-path",
		Severity: api.SeverityError,
		Headline: "Packets vanish in the plugin of network {network}",
		Remedy:   "Check the plugin's daemon, routes, ports and policy.",
	})

	PacketsLost = declare(Traces, Problem{
		Code:     "packets-lost",
		Severity: api.SeverityError,
		Headline: "{container} does not reply",
		Meaning:  "The cause is unknown.",
		Remedy:   "Restart the destination, or else the source.",
	})

	NoService = declare(Traces, Problem{
		Code:     "no-service",
		Severity: api.SeverityError,
		Headline: "No service is named {name}",
		Cure:     "minictl service ls",
	})

	NotPublished = declare(Traces, Problem{
		Code:     "not-published",
		Severity: api.SeverityError,
		Headline: "Service {service} does not publish the port",
		Remedy:   "Use one of its published ports.",
	})

	NoReplica = declare(Traces, Problem{
		Code:     "no-replica",
		Severity: api.SeverityError,
		Headline: "No replica of {service} is ready",
		Cure:     "minictl service ps --no-trunc {service}",
	})

	ServiceAddress = declare(Traces, Problem{
		Code:     "service-address",
		Severity: api.SeverityError,
		Headline: "The address of service {service} does not answer",
		Meaning:  "Its replicas do.",
		Remedy:   "Look for a firewall or a VPN client in the source container.",
	})

	PortClosed = declare(Traces, Problem{
		Code:     "port-closed",
		Severity: api.SeverityError,
		Headline: "A host cannot open a port of service {service}",
		Remedy:   "Free the port, or publish another.",
	})

	PortBlocked = declare(Traces, Problem{
		Code:     "port-blocked",
		Severity: api.SeverityError,
		Headline: "A port of {host} is blocked",
		Meaning:  "A firewall or a router stops a published port, or port 80 or 443.",
		Remedy:   "Open or forward the port.",
	})

	PortFirewalled = declare(Traces, Problem{
		Code:     "port-firewalled",
		Severity: api.SeverityNote,
		Headline: "The firewall of {host} closes a published port",
		Remedy:   "Open the port, if other machines should reach it.",
	})

	PortForwarding = declare(Traces, Problem{
		Code:     "port-forwarding",
		Severity: api.SeverityError,
		Headline: "Forwarded connections reach no replica of {service}",
		Remedy:   "On the replicas' hosts, allow forwarding from `mc-ingress`.",
	})

	ReturnPath = declare(Traces, Problem{
		Code:     "return-path",
		Severity: api.SeverityError,
		Headline: "Replies of {service} do not return",
		Remedy:   "Look for another program's packet marks or routing rules.",
	})
)
