package orchestrate

import (
	"cmp"
	"encoding/json"
	"reflect"
	"slices"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

// differences are in what ways the tasks of one version of a service are not what its present spec makes.
type differences struct {
	task      bool // in more than where they may run
	placement bool
	endpoint  bool
}

type versions struct {
	service  string
	was, now uint64
}

// outdated reports whether an update has to replace the task. A service's labels, replicas and configuration of updates are
// no reason, and neither are constraints that the task's node meets.
func (p *plan) outdated(s *object.Service, t *object.Task) bool {
	if t.Version == s.Version {
		return false
	}

	key := versions{s.ID, t.Version, s.Version}
	d, known := p.compared[key]
	if !known {
		d = compare(s, t)
		p.compared[key] = d
	}
	if d.task || d.endpoint {
		return true
	}

	if !d.placement {
		return false
	}

	n, member := p.nodes[t.Node]
	return !member || !meets(s, n)
}

func compare(s *object.Service, t *object.Task) differences {
	now, was := s.Spec.TaskTemplate, t.Spec
	d := differences{placement: !equal(now.Placement, was.Placement)}
	now.Placement, was.Placement = nil, nil
	d.task = !equal(now, was)
	d.endpoint = !equal(reach(s.Endpoint), reach(t.Endpoint))
	return d
}

// reach is what an endpoint's users see of it, with docker's defaults said.
func reach(e swarm.Endpoint) swarm.EndpointSpec {
	spec := swarm.EndpointSpec{Mode: cmp.Or(e.Spec.Mode, swarm.ResolutionModeVIP), Ports: slices.Clone(e.Spec.Ports)}
	for i, port := range spec.Ports {
		spec.Ports[i].Protocol = cmp.Or(port.Protocol, network.TCP)
		spec.Ports[i].PublishMode = cmp.Or(port.PublishMode, swarm.PortConfigPublishModeIngress)
	}
	return spec
}

// equal compares as docker does, which stores neither empty objects nor empty lists: a client that sends them where another
// leaves them out has changed nothing.
func equal(a, b any) bool { return reflect.DeepEqual(a, b) || reflect.DeepEqual(plain(a), plain(b)) }

func plain(v any) any {
	b, err := json.Marshal(v)
	if err != nil {
		return v
	}
	var out any
	if json.Unmarshal(b, &out) != nil {
		return v
	}
	return strip(out)
}

// strip takes away what is empty; nil: all of it is.
func strip(v any) any {
	switch v := v.(type) {
	case map[string]any:
		for key, value := range v {
			if value = strip(value); value == nil {
				delete(v, key)
			} else {
				v[key] = value
			}
		}
		if len(v) == 0 {
			return nil
		}
	case []any:
		for i := range v {
			v[i] = strip(v[i])
		}
		if len(v) == 0 {
			return nil
		}
	}
	return v
}
