package deploy

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// describeNewPorts returns a line of the plan for each port, or range of ports, that a deploy opens.
func describeNewPorts(ports []api.OpenPort) (lines []string) {
	ports = slices.DeleteFunc(slices.Clone(ports), func(port api.OpenPort) bool { return !port.New })
	for len(ports) > 0 {
		count := 1
		for count < len(ports) && areConsecutive(ports[count-1], ports[count]) {
			count++
		}

		first := ports[0]
		where := "every host"
		if first.Address.IsValid() {
			where = first.Address.String()
		} else if first.PublishMode == swarm.PortConfigPublishModeHost {
			where = "each replica's host"
		}
		if family := describeFamily(first.PortConfig); family != "" {
			where += ", " + family
		}
		if first.PrivateOnly {
			where += ", to private addresses only"
		} else if first.Public.IsValid() && opensFamilyOf(first.PortConfig, first.Public) {
			where += ", public at " + first.Public.String()
		}
		lines = append(lines, describePorts(first, count)+" on "+where)
		ports = ports[count:]
	}
	return lines
}

func areConsecutive(a, b api.OpenPort) bool {
	a.PublishedPort++
	a.TargetPort++
	return a == b
}

func describePorts(first api.OpenPort, count int) string {
	text := fmt.Sprint("port ", first.PublishedPort)
	if first.PublishedPort == 0 {
		text = fmt.Sprint("a free port for ", first.TargetPort)
	} else if count > 1 {
		text = fmt.Sprintf("ports %d-%d", first.PublishedPort, int(first.PublishedPort)+count-1)
	}
	if first.Protocol != network.TCP {
		text += "/" + string(first.Protocol)
	}
	return text + " of " + first.Service
}

func opensFamilyOf(port swarm.PortConfig, address netip.Addr) bool {
	if address.Is6() {
		return api.PortWildcardsOf(port).OpensIPv6()
	}
	return api.PortWildcardsOf(port).OpensIPv4()
}

// describeFamily names a port's IP family, or returns "" if it has both.
func describeFamily(port swarm.PortConfig) string {
	switch wildcards := api.PortWildcardsOf(port); {
	case !wildcards.OpensIPv6():
		return "IPv4 only"
	case !wildcards.OpensIPv4():
		return "IPv6 only"
	}
	return ""
}

// adviseOnPorts says how to open the new ports that are private.
func adviseOnPorts(ports []api.OpenPort) (notes []string) {
	for _, port := range ports {
		if !port.PrivateOnly || !port.New {
			continue
		}
		cure := fmt.Sprintf("write %q in ports", api.PublicForm(port.PortConfig))
		if port.PublishMode == swarm.PortConfigPublishModeHost {
			cure = "give it host_ip: 0.0.0.0"
		}
		notes = append(notes, fmt.Sprintf("%s (%s) answers only private addresses. To open it to all, %s",
			describePorts(port, 1), api.DatabaseOf(port.PortConfig), cure))
	}
	return notes
}
