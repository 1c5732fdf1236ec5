package deploy

import (
	"cmp"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// address is an IP address and a range of published ports at which a service can be reached.
type address struct {
	ip          string
	first, last uint32 // the ports, inclusive
	protocol    network.IPProtocol
	hosts       string // tells the user where the ports are open, such as "on host1"
	family      string // see describeFamily
	clients     string // tells the user whom a database's port answers; empty for other ports

	hostname string     // of the host that has ip
	boundIP  netip.Addr // set if the ports are open on ip only
	probeIP  netip.Addr // where that host can try the ports; invalid for its address in the cluster
}

func newAddress(hostname, ip string, port uint32, protocol network.IPProtocol, hosts string) address {
	return address{hostname: hostname, ip: ip, first: port, last: port, protocol: protocol, hosts: hosts}
}

// restrictedAs returns the address with the limits that a service's port has.
func (a address) restrictedAs(port swarm.PortConfig) address {
	ip, _ := netip.ParseAddr(a.ip)
	switch wildcards := api.PortWildcardsOf(port); {
	case !wildcards.OpensIPv6() && !ip.Is4():
		a.ip, a.probeIP = netip.IPv4Unspecified().String(), netip.MustParseAddr("127.0.0.1")
	case !wildcards.OpensIPv4() && !ip.Is6():
		a.ip, a.probeIP = netip.IPv6Unspecified().String(), netip.IPv6Loopback()
	}

	a.family = describeFamily(port)
	if api.IsPrivateOnly(port, netip.Addr{}) {
		a.clients = "private addresses only"
	} else if api.DatabaseOf(port) != "" {
		a.clients = "open to all"
	}
	return a
}

// reach tells the user where the ports are open, and to whom.
func (a address) reach() string {
	parts := []string{a.hosts, a.family, a.clients}
	return strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), "; ")
}

func (a address) String() string {
	ports := strconv.Itoa(int(a.first))
	if a.last > a.first {
		ports += "-" + strconv.Itoa(int(a.last))
	}
	if a.protocol != network.TCP {
		ports += "/" + string(a.protocol)
	}
	return net.JoinHostPort(a.ip, ports)
}

// addressesOf returns the addresses of a service's published ports.
func (s *stackState) addressesOf(service *swarm.Service) []address {
	var all []address

	for _, port := range service.Endpoint.Ports {
		if port.PublishMode == swarm.PortConfigPublishModeHost {
			continue
		}
		if a, isOpen := s.ingressAddress(service, port); isOpen {
			all = append(all, a.restrictedAs(port))
		}
	}

	// Any other port is open only where a task runs.
	for _, task := range s.tasksOf(service) {
		if !api.TaskServes(task) {
			continue
		}

		node := s.node(task.NodeID)
		hostname := node.Description.Hostname
		for _, port := range task.Status.PortStatus.Ports {
			if given := portInSpec(service, port); given != nil && port.PublishMode == swarm.PortConfigPublishModeHost {
				a := newAddress(hostname, node.Status.Addr, port.PublishedPort, port.Protocol, "on "+hostname)
				all = append(all, a.restrictedAs(*given))
			}
		}
		all = append(all, singleAddressPorts(task, hostname)...)
	}
	return mergePortRanges(all)
}

// ingressAddress returns one host's address for a port that all hosts open, unless something else holds it there. It prefers the
// host that the client talks to.
func (s *stackState) ingressAddress(service *swarm.Service, port swarm.PortConfig) (_ address, isOpen bool) {
	var closedOn []string
	var example swarm.Node
	for _, node := range s.nodes {
		hostname := node.Description.Hostname
		mayBeWitness := node.Spec.Availability == swarm.NodeAvailabilityDrain
		isClosed := slices.ContainsFunc(s.ClosedPorts, func(p api.ClosedPort) bool {
			return p.NodeID == node.ID && p.Service == service.Spec.Name && p.Port == api.PortName(port)
		})
		switch {
		case isClosed:
			closedOn = append(closedOn, hostname)
		case node.ID == s.localNodeID, example.ID == "" && node.Status.State == swarm.NodeStateReady && !mayBeWitness:
			example = node
		}
	}

	hosts := "and on every other host"
	if len(closedOn) > 0 {
		slices.Sort(closedOn)
		hosts += " but " + strings.Join(closedOn, ", ")
	}
	return newAddress(example.Description.Hostname, example.Status.Addr, port.PublishedPort, port.Protocol, hosts), example.ID != ""
}

// portInSpec returns the port of the service's endpoint spec that a task's port comes from. It returns nil for a port on one address.
func portInSpec(s *swarm.Service, open swarm.PortConfig) *swarm.PortConfig {
	return find(s.Endpoint.Spec.Ports, func(p *swarm.PortConfig) bool {
		hasNumber := p.PublishedPort == 0 || p.PublishedPort == open.PublishedPort
		return hasNumber && p.PublishMode == open.PublishMode && p.TargetPort == open.TargetPort && cmp.Or(p.Protocol, network.TCP) == open.Protocol
	})
}

// singleAddressPorts returns a task's ports that are published on a single IP address, as in "127.0.0.1:8080:80".
func singleAddressPorts(task swarm.Task, hostname string) (addresses []address) {
	runOptions, _ := api.RunOptionsOf(task.Spec) // the daemon has already validated the options
	for port, bindings := range runOptions.HostConfig.PortBindings {
		for _, binding := range bindings {
			hostPort, err := strconv.ParseUint(binding.HostPort, 10, 16)
			if err != nil || hostPort == 0 {
				// The host has chosen the port, and reports it in the task's status.
				chosen := find(task.Status.PortStatus.Ports, func(p *swarm.PortConfig) bool { return p.TargetPort == uint32(port.Num()) })
				if chosen == nil {
					continue
				}
				hostPort = uint64(chosen.PublishedPort)
			}
			a := newAddress(hostname, binding.HostIP.String(), uint32(hostPort), port.Proto(), "on "+hostname+" only")
			a.boundIP, a.probeIP = binding.HostIP, binding.HostIP
			addresses = append(addresses, a)
		}
	}
	return addresses
}

// mergePortRanges sorts addresses, and joins consecutive ports into ranges.
func mergePortRanges(all []address) (merged []address) {
	slices.SortFunc(all, func(a, b address) int {
		return cmp.Or(
			cmp.Compare(a.hosts, b.hosts),
			cmp.Compare(a.ip, b.ip),
			cmp.Compare(a.protocol, b.protocol),
			cmp.Compare(a.first, b.first),
		)
	})

	for _, next := range all {
		if i := len(merged) - 1; i >= 0 && merged[i].isContinuedBy(next) {
			merged[i].last = next.last
		} else {
			merged = append(merged, next)
		}
	}
	return merged
}

func (a address) isContinuedBy(next address) bool {
	differsOnlyInPorts := a.ip == next.ip && a.protocol == next.protocol && a.reach() == next.reach()
	return differsOnlyInPorts && next.first <= a.last+1
}
