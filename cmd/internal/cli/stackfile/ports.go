package stackfile

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/docker/cli/opts/swarmopts"
	"github.com/docker/go-connections/nat"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// PortAddresses has the addresses that docker's commands drop from a service's ports, and that minictl puts back.
type PortAddresses map[swarm.PortConfig]api.PortWildcards

// Add notes that a port is published with an address, or without one.
func (a PortAddresses) Add(port swarm.PortConfig, wildcards api.PortWildcards) {
	key := portKey(port)
	if earlier, isRepeated := a[key]; isRepeated {
		wildcards = wildcards.Merge(earlier)
	}
	a[key] = wildcards
}

// Apply gives a service's ports their addresses. A port that is listed once for each IP family becomes one port.
func (a PortAddresses) Apply(spec *swarm.ServiceSpec) {
	if spec.EndpointSpec == nil {
		return
	}

	var ports []swarm.PortConfig
	isListed := map[swarm.PortConfig]bool{}
	for _, port := range spec.EndpointSpec.Ports {
		key := portKey(port)
		wildcards, isKnown := a[key]
		if isKnown {
			port = api.WithPortWildcards(port, wildcards)
		}
		if wildcards.IsZero() || !isListed[key] {
			ports = append(ports, port)
		}
		isListed[key] = true
	}
	spec.EndpointSpec.Ports = ports
}

// portKey returns a port without its name, and with the defaults filled in.
func portKey(port swarm.PortConfig) swarm.PortConfig {
	port.Name = ""
	port.Protocol = cmp.Or(port.Protocol, network.TCP)
	port.PublishMode = cmp.Or(port.PublishMode, swarm.PortConfigPublishModeIngress)
	return port
}

// CutAddress splits a port in the short syntax, such as 0.0.0.0:8080:80, into its address and the rest. The address is invalid if the
// text has none, or is no port.
func CutAddress(text string) (address netip.Addr, rest string) {
	mappings, err := nat.ParsePortSpec(text)
	if err != nil || len(mappings) == 0 || mappings[0].Binding.HostIP == "" {
		return address, text
	}

	address, _ = netip.ParseAddr(mappings[0].Binding.HostIP) // ParsePortSpec has checked it
	parts := strings.Split(text, ":")
	return address, strings.TrimPrefix(strings.Join(parts[len(parts)-2:], ":"), ":")
}

// ParsePorts returns the ports that docker's commands make of a text without an address.
func ParsePorts(text string) ([]swarm.PortConfig, error) {
	var option swarmopts.PortOpt
	err := option.Set(text)
	return option.Value(), err
}

// PortAddresses returns the addresses of the services' ports, by the services' names in a stack. For each port, those of the last file
// that has it count. It refuses an address that a stack's port cannot have, because the port would open on all.
func (s *Stack) PortAddresses(stack string) (map[string]PortAddresses, error) {
	services := map[string]PortAddresses{}
	for _, service := range s.find("services.*") {
		inFile := PortAddresses{}
		for _, item := range service.find("ports.*") {
			address, rest := CutAddress(portText(item))
			wildcards := api.WildcardOf(address)
			if address.IsValid() && wildcards.IsZero() {
				return nil, fmt.Errorf("%s: a stack's port cannot be on one address, and would open on all addresses of all hosts. "+
					"Deploy the file with minictl deploy, or remove the port: other services need none", item.path)
			}
			ports, _ := ParsePorts(rest) // the loader says what is wrong
			for _, port := range ports {
				inFile.Add(port, wildcards)
			}
		}

		name := stack + "_" + service.key
		if services[name] == nil {
			services[name] = PortAddresses{}
		}
		maps.Copy(services[name], inFile)
	}
	return services, nil
}

// portText returns an item of ports as --publish takes it. The long syntax of stacks has no address.
func portText(item node) string {
	var fields []string
	for _, field := range item.children() {
		fields = append(fields, fmt.Sprintf("%s=%v", field.key, field.value))
	}
	return cmp.Or(strings.Join(fields, ","), fmt.Sprint(item.value))
}

// HasPortAddresses reports whether a port has an address.
func (s *Stack) HasPortAddresses() bool {
	return slices.ContainsFunc(s.find("services.*.ports.*"), func(item node) bool {
		address, _ := CutAddress(item.text())
		return address.IsValid()
	})
}
