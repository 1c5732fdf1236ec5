package stack

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/pkg/mounts"
	rules "github.com/minictl/minictl/runtime/container"
)

// exclusiveResource is something that a service has, and that another cannot have at the same time.
type exclusiveResource struct {
	what string // for messages
	verb string // likewise: published, used or writtenTo
	// global is set if the daemon refuses it to a second service. Otherwise two replicas merely cannot have it on one host.
	global bool
}

// writtenTo is the verb of a claim to data.
const writtenTo = "written to"

func (c exclusiveResource) isData() bool { return c.verb == writtenTo }

// claimsOf returns a service's ports, name, addresses and data.
func claimsOf(spec swarm.ServiceSpec) (out []exclusiveResource) {
	for _, p := range portsOf(spec) {
		if p.PublishedPort != 0 {
			out = append(out, exclusiveResource{portName(p), "published", p.PublishMode == swarm.PortConfigPublishModeIngress})
		}
	}

	run, _ := api.RunOptionsOf(spec.TaskTemplate) // invalid ones mean nothing
	for port, bindings := range run.HostConfig.PortBindings {
		for _, b := range bindings {
			if n, err := strconv.ParseUint(b.HostPort, 10, 16); err == nil && n != 0 {
				out = append(out, exclusiveResource{portName(swarm.PortConfig{PublishedPort: uint32(n), Protocol: port.Proto()}), "published", false})
			}
		}
	}
	if run.Name != "" {
		out = append(out, exclusiveResource{"the container name " + run.Name, "used", true})
	}
	for name, e := range run.Endpoints {
		for _, a := range rules.StaticAddresses(e) {
			out = append(out, exclusiveResource{fmt.Sprintf("the address %s on %s", a, name), "used", true})
		}
	}

	for _, n := range spec.TaskTemplate.Networks {
		if n.Target == network.NetworkHost {
			out = append(out, exclusiveResource{"the host's network", "used", false})
		}
	}
	for _, m := range mounts.Written(spec) {
		out = append(out, exclusiveResource{"the data in " + m.Source, writtenTo, false})
	}
	return out
}

func portName(p swarm.PortConfig) string {
	return fmt.Sprintf("port %d/%s", p.PublishedPort, p.Protocol)
}

// among reports whether some claims have the same thing.
func (c exclusiveResource) among(all []exclusiveResource) bool {
	return slices.ContainsFunc(all, func(o exclusiveResource) bool { return o.what == c.what })
}

// contested returns the claims that the daemon refuses to one service while another has its own.
func contested(has, wants []exclusiveResource) []exclusiveResource {
	return slices.DeleteFunc(slices.Clone(wants), func(c exclusiveResource) bool {
		return !slices.ContainsFunc(has, func(o exclusiveResource) bool { return o.what == c.what && (o.global || c.global) })
	})
}

// withoutPorts returns a spec without some of its ports.
func withoutPorts(spec swarm.ServiceSpec, ports []swarm.PortConfig) swarm.ServiceSpec {
	if spec = api.CloneSpec(spec); spec.EndpointSpec != nil {
		spec.EndpointSpec.Ports = slices.DeleteFunc(portsOf(spec), func(p swarm.PortConfig) bool { return slices.Contains(ports, p) })
	}
	return spec
}
