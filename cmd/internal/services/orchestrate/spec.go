package orchestrate

import (
	"cmp"
	"slices"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/sparse"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// differences records how one version of a service differs from its current spec.
type differences struct {
	task      bool // in anything but content and placement
	content   bool // of secrets and configs
	placement bool
	endpoint  bool
}

type versions struct {
	service  string
	was, now uint64
}

// Comparisons remembers how the versions of services differ, since many tasks have the same one.
type Comparisons map[versions]differences

func (d *draft) outdated(s *object.Service, t *object.Task) bool {
	return d.compared.Outdated(s, t, d.nodes)
}

// Outdated reports whether an update must replace the task. Changes to service labels, replicas and update config do
// not count, nor do constraints that the task's node meets. New content of a secret or config is no reason to run a replica that
// has done its work, or that a user has stopped.
func (c Comparisons) Outdated(s *object.Service, t *object.Task, nodes map[string]object.Node) bool {
	d := c.differences(s, t)
	if d.task || d.endpoint {
		return true
	}
	if d.content && t.Finished() {
		return false // the placement may differ too, because `volume move` changes it without an update
	}
	if d.content && !StaysStopped(t) {
		return true
	}

	if !d.placement {
		return false
	}

	n, member := nodes[t.Node]
	return !member || !meets(s, n)
}

func (c Comparisons) differences(s *object.Service, t *object.Task) differences {
	if t.Version == s.Version {
		return differences{}
	}

	key := versions{s.ID, t.Version, s.Version}
	d, known := c[key]
	if !known {
		d = compare(s, t)
		c[key] = d
	}
	return d
}

// StaysStopped reports whether a user has stopped a task's container, and nobody has asked for its start since.
func StaysStopped(t *object.Task) bool {
	return t.StoppedByUser() && !t.Displaced && !isStartRequested(t)
}

func compare(s *object.Service, t *object.Task) differences {
	now, was := s.Spec.TaskTemplate, t.Spec
	d := differences{placement: !sparse.Equal(now.Placement, was.Placement)}
	now.Placement, was.Placement = nil, nil
	if hasOtherImageOrVariables(now, was) { // most updates, and far quicker to tell
		d.task = true
	} else if !sparse.Equal(now, was) {
		d.content = hasContent(now) && sparse.Equal(withoutContentIDs(now), withoutContentIDs(was))
		d.task = !d.content
	}
	d.endpoint = !sparse.Equal(endpointSpec(s.Endpoint), endpointSpec(t.Endpoint))
	return d
}

func hasOtherImageOrVariables(now, was swarm.TaskSpec) bool {
	a, b := now.ContainerSpec, was.ContainerSpec
	return a != nil && b != nil && (a.Image != b.Image || !slices.Equal(a.Env, b.Env))
}

func hasContent(spec swarm.TaskSpec) bool {
	return spec.ContainerSpec != nil && len(spec.ContainerSpec.Secrets)+len(spec.ContainerSpec.Configs) > 0
}

// withoutContentIDs returns a copy of a spec that has its secrets and configs only by name. `secret update` gives a name another ID.
func withoutContentIDs(spec swarm.TaskSpec) swarm.TaskSpec {
	spec = api.CloneSpec(swarm.ServiceSpec{TaskTemplate: spec}).TaskTemplate
	if spec.ContainerSpec == nil {
		return spec
	}
	for _, ref := range spec.ContainerSpec.Secrets {
		ref.SecretID = ""
	}
	for _, ref := range spec.ContainerSpec.Configs {
		ref.ConfigID = ""
	}
	return spec
}

// endpointSpec returns an endpoint's spec with docker's defaults filled in.
func endpointSpec(e object.Endpoint) swarm.EndpointSpec {
	spec := swarm.EndpointSpec{Mode: cmp.Or(e.Spec.Mode, swarm.ResolutionModeVIP), Ports: slices.Clone(e.Spec.Ports)}
	for i, port := range spec.Ports {
		spec.Ports[i].Protocol = cmp.Or(port.Protocol, network.TCP)
		spec.Ports[i].PublishMode = cmp.Or(port.PublishMode, swarm.PortConfigPublishModeIngress)
	}
	return spec
}

// isOfOtherRelease reports whether a task differs from the service's spec in more than its placement.
func (d *draft) isOfOtherRelease(s *object.Service, t *object.Task) bool {
	diff := d.compared.differences(s, t)
	return diff.task || diff.content || diff.endpoint
}
