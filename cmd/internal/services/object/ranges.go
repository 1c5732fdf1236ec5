package object

import (
	"cmp"
	"slices"

	"github.com/moby/moby/api/types/swarm"
)

// Docker's API has no port ranges: -p 10000-20000:10000-20000/udp arrives as 10,001 ports. A service holds that list six times,
// which no transaction has room for. So a long list is stored as ranges.
const longList = 1800 // six lists of this length still fit as they are

// portRange is a run of consecutive ports.
type portRange struct {
	First swarm.PortConfig `json:"first"`
	Count uint32           `json:"count"`
}

// port returns the range's port number i, from 0.
func (r portRange) port(i uint32) swarm.PortConfig {
	port := r.First
	port.TargetPort += i
	if port.PublishedPort != 0 {
		port.PublishedPort += i
	}
	return port
}

// SortRanges orders a long list of ports so that it has few ranges. Clients send a range in any order.
func SortRanges(ports []swarm.PortConfig) {
	if len(ports) > longList {
		slices.SortStableFunc(ports, func(a, b swarm.PortConfig) int {
			return cmp.Or(cmp.Compare(a.Protocol, b.Protocol), cmp.Compare(a.PublishedPort, b.PublishedPort), a.Compare(b))
		})
	}
}

// portLists points to each list of ports in a record, by a name that is stored. portRanges has the long lists by those names.
type (
	portLists  map[string]*[]swarm.PortConfig
	portRanges map[string][]portRange
)

func portListsOf(e *swarm.Endpoint) portLists {
	return portLists{"endpoint": &e.Ports, "endpointSpec": &e.Spec.Ports}
}

// portLists first copies the structs that s points to, because other copies of the service share them.
func (s *Service) portLists() portLists {
	lists := portListsOf(&s.Endpoint)
	addSpec := func(name string, spec *swarm.ServiceSpec) {
		if spec.EndpointSpec != nil {
			spec.EndpointSpec = new(*spec.EndpointSpec)
			lists[name] = &spec.EndpointSpec.Ports
		}
	}

	addSpec("spec", &s.Spec)
	if s.Previous != nil {
		s.Previous = new(*s.Previous)
		addSpec("previous", s.Previous)
	}
	if s.PreviousEndpoint != nil {
		s.PreviousEndpoint = new(*s.PreviousEndpoint)
		lists["previousEndpoint"] = &s.PreviousEndpoint.Ports
		lists["previousEndpointSpec"] = &s.PreviousEndpoint.Spec.Ports
	}
	return lists
}

// takeRanges empties the long lists, and returns them as ranges.
func (lists portLists) takeRanges() portRanges {
	taken := portRanges{}
	for name, list := range lists {
		if len(*list) <= longList {
			continue
		}

		var ranges []portRange
		for _, port := range *list {
			if last := len(ranges) - 1; last >= 0 && port == ranges[last].port(ranges[last].Count) {
				ranges[last].Count++
			} else {
				ranges = append(ranges, portRange{First: port, Count: 1})
			}
		}
		taken[name] = ranges
		*list = nil
	}
	return taken
}

// putRanges undoes takeRanges.
func (lists portLists) putRanges(taken portRanges) {
	for name, list := range lists {
		ranges := taken[name]
		// Before protocol 8, a range was its first port, with the number of further ports in the upper half of TargetPort. No
		// migration can convert that in time: hosts must keep the ports open while an upgrade may still go back.
		for _, port := range *list {
			count := 1 + port.TargetPort>>16
			port.TargetPort &= 0xffff
			ranges = append(ranges, portRange{First: port, Count: count})
		}

		*list = nil
		for _, r := range ranges {
			for i := range r.Count {
				*list = append(*list, r.port(i))
			}
		}
	}
}
