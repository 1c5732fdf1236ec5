package object

import (
	"cmp"
	"encoding/json"
	"slices"

	"github.com/moby/moby/api/types/swarm"
)

// Docker's API has no port ranges: -p 10000-20000:10000-20000/udp arrives as 10,001 ports. A service holds that list six times,
// which no transaction has room for. So a long list is stored with each run of ports folded into its first.
//
// The number of ports that follow is kept in the unused upper half of TargetPort.
const (
	longList = 1800 // six lists of this length still fit as they are
	portBits = 16
	portMask = 1<<portBits - 1
)

// SortRanges orders a long list of ports so that it folds well. Clients send a range in any order.
func SortRanges(ports []swarm.PortConfig) {
	if len(ports) > longList {
		slices.SortStableFunc(ports, func(a, b swarm.PortConfig) int {
			return cmp.Or(cmp.Compare(a.Protocol, b.Protocol), cmp.Compare(a.PublishedPort, b.PublishedPort), a.Compare(b))
		})
	}
}

// following returns the port that continues a range after p.
func following(p swarm.PortConfig) swarm.PortConfig {
	p.TargetPort++
	if p.PublishedPort != 0 {
		p.PublishedPort++
	}
	return p
}

func fold(ports []swarm.PortConfig) []swarm.PortConfig {
	if len(ports) <= longList {
		return ports
	}

	var out []swarm.PortConfig
	for i, p := range ports {
		if i > 0 && p == following(ports[i-1]) {
			out[len(out)-1].TargetPort += 1 << portBits
		} else {
			out = append(out, p)
		}
	}
	return out
}

func unfold(ports []swarm.PortConfig) (out []swarm.PortConfig) {
	for _, p := range ports {
		more := p.TargetPort >> portBits
		p.TargetPort &= portMask
		for range 1 + more {
			out, p = append(out, p), following(p)
		}
	}
	return out
}

// recoding is fold or unfold. Its methods return copies with every list of ports recoded.
type recoding func([]swarm.PortConfig) []swarm.PortConfig

func (recode recoding) endpoint(e swarm.Endpoint) swarm.Endpoint {
	e.Ports, e.Spec.Ports = recode(e.Ports), recode(e.Spec.Ports)
	return e
}

func (recode recoding) spec(s swarm.ServiceSpec) swarm.ServiceSpec {
	if s.EndpointSpec != nil {
		s.EndpointSpec = new(*s.EndpointSpec)
		s.EndpointSpec.Ports = recode(s.EndpointSpec.Ports)
	}
	return s
}

func (recode recoding) service(s Service) Service {
	s.Spec, s.Endpoint = recode.spec(s.Spec), recode.endpoint(s.Endpoint)
	if s.Previous != nil {
		s.Previous = new(recode.spec(*s.Previous))
	}
	if s.PreviousEndpoint != nil {
		s.PreviousEndpoint = new(recode.endpoint(*s.PreviousEndpoint))
	}
	return s
}

// The objects without their JSON methods.
type (
	plainService Service
	plainTask    Task
)

// MarshalJSON folds the service's port ranges.
func (s Service) MarshalJSON() ([]byte, error) {
	return json.Marshal(plainService(recoding(fold).service(s)))
}

// UnmarshalJSON undoes what MarshalJSON does, and parses the service's options.
func (s *Service) UnmarshalJSON(b []byte) error {
	err := json.Unmarshal(b, (*plainService)(s))
	*s = recoding(unfold).service(*s)
	s.Options = ParseOptions(s.Spec.TaskTemplate)
	return err
}

// MarshalJSON folds the task's port ranges.
func (t Task) MarshalJSON() ([]byte, error) {
	t.Endpoint = recoding(fold).endpoint(t.Endpoint)
	return json.Marshal(plainTask(t))
}

// UnmarshalJSON unfolds the task's port ranges, and parses its options.
func (t *Task) UnmarshalJSON(b []byte) error {
	err := json.Unmarshal(b, (*plainTask)(t))
	t.Endpoint, t.Options = recoding(unfold).endpoint(t.Endpoint), ParseOptions(t.Spec)
	return err
}
