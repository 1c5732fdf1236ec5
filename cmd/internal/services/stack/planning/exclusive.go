package planning

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/mounts"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/runtime/container"
)

// exclusiveResource is something that two services cannot have at the same time: a published port, a container name, a
// static address, the host's network, or data that a service writes to.
type exclusiveResource struct {
	// name identifies the resource, and is shown in messages. An example is "port 80/tcp".
	name  string
	usage resourceUsage
	// clusterWide is set if the daemon refuses the resource to a second service. Otherwise, two replicas merely cannot
	// have the resource on the same host.
	clusterWide bool
}

// resourceUsage says how a service uses a resource. It is the verb in messages like "port 80/tcp is published by web".
type resourceUsage string

const (
	usagePublished resourceUsage = "published"
	usageUsed      resourceUsage = "used"
	usageWritten   resourceUsage = "written to"
)

// isData reports whether the resource is a volume or a host path that the service writes to.
func (r exclusiveResource) isData() bool { return r.usage == usageWritten }

// exclusiveResourcesOf returns the exclusive resources that a service needs.
func exclusiveResourcesOf(spec swarm.ServiceSpec) []exclusiveResource {
	var resources []exclusiveResource
	for _, port := range PortsOf(spec) {
		if port.PublishedPort != 0 {
			isIngress := port.PublishMode == swarm.PortConfigPublishModeIngress
			resources = append(resources, exclusiveResource{name: portName(port), usage: usagePublished, clusterWide: isIngress})
		}
	}

	resources = append(resources, exclusiveResourcesOfRunOptions(spec.TaskTemplate)...)

	for _, attachment := range spec.TaskTemplate.Networks {
		if attachment.Target == network.NetworkHost {
			resources = append(resources, exclusiveResource{name: "the host's network", usage: usageUsed})
		}
	}
	for _, m := range mounts.Written(spec) {
		resources = append(resources, exclusiveResource{name: "the data in " + m.Source, usage: usageWritten})
	}
	return resources
}

// exclusiveResourcesOfRunOptions returns the exclusive resources in a task's run options. Run options are the settings
// of `docker run` for which a Swarm spec has no field.
func exclusiveResourcesOfRunOptions(task swarm.TaskSpec) []exclusiveResource {
	options, _ := api.RunOptionsOf(task) // Invalid options have no effect.

	var resources []exclusiveResource
	for containerPort, bindings := range options.HostConfig.PortBindings {
		for _, binding := range bindings {
			hostPort, err := strconv.ParseUint(binding.HostPort, 10, 16)
			if err != nil || hostPort == 0 {
				// The binding names no single, fixed port.
				continue
			}
			name := portName(swarm.PortConfig{PublishedPort: uint32(hostPort), Protocol: containerPort.Proto()})
			resources = append(resources, exclusiveResource{name: name, usage: usagePublished})
		}
	}

	if options.Name != "" {
		name := "the container name " + options.Name
		resources = append(resources, exclusiveResource{name: name, usage: usageUsed, clusterWide: true})
	}

	for networkName, endpoint := range options.Endpoints {
		for _, address := range container.StaticAddresses(endpoint) {
			name := fmt.Sprintf("the address %s on %s", address, networkName)
			resources = append(resources, exclusiveResource{name: name, usage: usageUsed, clusterWide: true})
		}
	}
	return resources
}

// portName returns the name of a published port as an exclusiveResource.
func portName(port swarm.PortConfig) string {
	return fmt.Sprintf("port %d/%s", port.PublishedPort, port.Protocol)
}

// resourceSet has resources by their names. A range of ports is thousands of them.
type resourceSet map[string]exclusiveResource

func newResourceSet(resources []exclusiveResource) resourceSet {
	set := make(resourceSet, len(resources))
	for _, resource := range resources {
		resource.clusterWide = resource.clusterWide || set[resource.name].clusterWide
		set[resource.name] = resource
	}
	return set
}

func (s resourceSet) has(name string) bool {
	_, exists := s[name]
	return exists
}

func (s resourceSet) hasData() bool {
	for _, resource := range s {
		if resource.isData() {
			return true
		}
	}
	return false
}

// excludes reports whether the daemon refuses a resource to one service while another has r.
func (r exclusiveResource) excludes(wanted exclusiveResource) bool {
	return r.name == wanted.name && (r.clusterWide || wanted.clusterWide)
}

// Clashes reports whether two services cannot both exist, because of a published port, a container name or an address.
func Clashes(a, b swarm.ServiceSpec) bool {
	held := newResourceSet(exclusiveResourcesOf(a))
	return slices.ContainsFunc(exclusiveResourcesOf(b), func(wanted exclusiveResource) bool { return held[wanted.name].excludes(wanted) })
}

// acquiredResources returns the exclusive resources that a service needs with a new spec, and does not have yet.
func (s *State) acquiredResources(newSpec swarm.ServiceSpec) []exclusiveResource {
	var held resourceSet
	if current := s.Service(newSpec.Name); current != nil {
		held = newResourceSet(exclusiveResourcesOf(current.Spec))
	}
	return xslices.Filter(exclusiveResourcesOf(newSpec), func(resource exclusiveResource) bool { return !held.has(resource.name) })
}
