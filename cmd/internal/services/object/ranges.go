package object

import (
	"cmp"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

// Docker's API has no port ranges: -p 10000-20000:10000-20000/udp arrives as 10,001 ports. A service holds that list six times,
// which no transaction has room for. So a long list is stored as ranges.
const longList = 1800 // six lists of this length still fit as they are

// isLong reports whether a list is stored as ranges. Names and addresses take room too.
func isLong(ports []api.ServicePort) bool {
	isNamed := func(port api.ServicePort) bool { return port.Name != "" || !port.Wildcards.IsZero() }
	return len(ports) > longList || len(ports) > longList/2 && slices.ContainsFunc(ports, isNamed)
}

// portRange is a run of consecutive ports.
type portRange struct {
	First api.ServicePort `json:"first"`
	Count uint32          `json:"count"`
}

// port returns the range's port number i, from 0.
func (r portRange) port(i uint32) api.ServicePort {
	port := r.First
	port.TargetPort += i
	if port.PublishedPort != 0 {
		port.PublishedPort += i
	}
	return port
}

// SortRanges orders a long list of ports so that it has few ranges. Clients send a range in any order.
func SortRanges(ports []swarm.PortConfig) {
	if isLong(unparsed(ports)) {
		slices.SortStableFunc(ports, func(a, b swarm.PortConfig) int {
			return cmp.Or(cmp.Compare(a.Protocol, b.Protocol), cmp.Compare(a.PublishedPort, b.PublishedPort), a.Compare(b))
		})
	}
}

// portLists points to each list of ports in a record, by a name that is stored.
type portLists struct {
	requested map[string]*[]swarm.PortConfig
	assigned  map[string]*[]api.ServicePort
}

// portRanges has the long lists by those names.
type portRanges map[string][]portRange

func portListsOf(e *Endpoint) portLists {
	return portLists{
		requested: map[string]*[]swarm.PortConfig{"endpointSpec": &e.Spec.Ports},
		assigned:  map[string]*[]api.ServicePort{"endpoint": &e.Ports},
	}
}

// portLists first copies the structs that s points to, because other copies of the service share them.
func (s *Service) portLists() portLists {
	lists := portListsOf(&s.Endpoint)
	addSpec := func(name string, spec *swarm.ServiceSpec) {
		if spec.EndpointSpec != nil {
			spec.EndpointSpec = new(*spec.EndpointSpec)
			lists.requested[name] = &spec.EndpointSpec.Ports
		}
	}

	addSpec("spec", &s.Spec)
	if s.Previous != nil {
		s.Previous = new(*s.Previous)
		addSpec("previous", s.Previous)
	}
	if s.BeforeContent != nil && s.BeforeContent.Spec != nil {
		s.BeforeContent = new(*s.BeforeContent)
		s.BeforeContent.Spec = new(*s.BeforeContent.Spec)
		addSpec("beforeContent", s.BeforeContent.Spec)
	}
	if s.PreviousEndpoint != nil {
		s.PreviousEndpoint = new(*s.PreviousEndpoint)
		lists.assigned["previousEndpoint"] = &s.PreviousEndpoint.Ports
		lists.requested["previousEndpointSpec"] = &s.PreviousEndpoint.Spec.Ports
	}
	return lists
}

// takeRanges empties the long lists, and returns them as ranges.
func (lists portLists) takeRanges() portRanges {
	taken := portRanges{}
	for name, list := range lists.requested {
		if ports := unparsed(*list); isLong(ports) {
			taken[name], *list = toRanges(ports), nil
		}
	}
	for name, list := range lists.assigned {
		if isLong(*list) {
			taken[name], *list = toRanges(*list), nil
		}
	}
	return taken
}

// putRanges undoes takeRanges.
func (lists portLists) putRanges(taken portRanges) {
	for name, list := range lists.requested {
		ports := fromRanges(taken[name], unparsed(*list))
		*list = nil
		for _, port := range ports {
			*list = append(*list, port.PortConfig)
		}
	}
	for name, list := range lists.assigned {
		*list = fromRanges(taken[name], *list)
	}
}

// unparsed wraps a spec's ports. Their names stay as the client has sent them.
func unparsed(configs []swarm.PortConfig) (ports []api.ServicePort) {
	for _, config := range configs {
		ports = append(ports, api.ServicePort{PortConfig: config})
	}
	return ports
}

func toRanges(ports []api.ServicePort) (ranges []portRange) {
	for _, port := range ports {
		if last := len(ranges) - 1; last >= 0 && port == ranges[last].port(ranges[last].Count) {
			ranges[last].Count++
		} else {
			ranges = append(ranges, portRange{First: port, Count: 1})
		}
	}
	return ranges
}

// fromRanges returns the ports of ranges, and then those that were stored as a list.
func fromRanges(ranges []portRange, listed []api.ServicePort) (ports []api.ServicePort) {
	// Before protocol 8, a range was its first port, with the number of further ports in the upper half of TargetPort. No
	// migration can convert that in time: hosts must keep the ports open while an upgrade may still go back.
	for _, port := range listed {
		count := 1 + port.TargetPort>>16
		port.TargetPort &= 0xffff
		ranges = append(ranges, portRange{First: port, Count: count})
	}

	for _, r := range ranges {
		for i := range r.Count {
			ports = append(ports, r.port(i))
		}
	}
	return ports
}
