package schedule

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/container"
)

// refusal is the reason that a host cannot run a task. They are checked in this order.
type refusal int

const (
	none refusal = iota
	unavailable
	stalled
	resources
	plugin
	unmetConstraint
	platform
	device
	hostPort
	maxReplicas
	kinds
)

// refusals counts the hosts by their reasons.
type refusals [kinds]int

// explain returns docker's text for a task, with the most frequent reason first.
func (r refusals) explain(t *object.Task) string {
	var reasons []refusal
	for why := unavailable; why < kinds; why++ {
		if r[why] > 0 {
			reasons = append(reasons, why)
		}
	}
	slices.SortStableFunc(reasons, func(a, b refusal) int { return cmp.Compare(r[b], r[a]) })

	var texts []string
	for _, why := range reasons {
		texts = append(texts, why.text(t, r[why]))
	}
	return strings.Join(texts, "; ")
}

func (r refusal) text(t *object.Task, hosts int) string {
	n := "1 node"
	if hosts != 1 {
		n = fmt.Sprintf("%d nodes", hosts)
	}

	switch r {
	case unavailable:
		return n + " not available for new tasks"
	case stalled:
		return n + " not taking up tasks, as with a full disk or no link to the leader"
	case resources:
		return "insufficient resources on " + n
	case plugin:
		return "missing plugin on " + n
	case unmetConstraint:
		return "scheduling constraints not satisfied on " + n
	case platform:
		return "unsupported platform on " + n
	case device:
		return fmt.Sprintf("missing device on %s: it needs %s; on a host with that hardware, %s, and run `systemctl reload minictl`",
			n, container.DescribeDevices(t.Options.Devices), container.DeviceAdvice(t.Options.Devices[0]))
	case hostPort:
		return "host-mode port already in use on " + n
	case maxReplicas:
		return "max replicas per node limit exceed"
	}
	return ""
}

// refuses returns why the host cannot take the task.
func (h *host) refuses(t *object.Task) refusal {
	p := t.Spec.Placement
	if p == nil {
		p = &swarm.Placement{}
	}

	switch {
	case !Available(h.Node):
		return unavailable
	case h.stalled:
		return stalled
	case !h.hasCapacity(t):
		return resources
	case !hasPlugins(h.Node, t.Spec):
		return plugin
	case !Meets(p.Constraints, h.Node):
		return unmetConstraint
	case !runs(h.Description.Platform, p.Platforms):
		return platform
	case !h.HasDevices(t.Options.Devices):
		return device
	case h.portTaken(t):
		return hostPort
	case p.MaxReplicas > 0 && h.others(t) >= p.MaxReplicas:
		return maxReplicas
	}
	return none
}

// Available reports whether the node takes new tasks.
func Available(n object.Node) bool {
	return n.Status.State == swarm.NodeStateReady && (n.Spec.Availability == swarm.NodeAvailabilityActive || n.Spec.Availability == "")
}

// others counts the tasks of t's service that are to run on the host, besides t.
func (h *host) others(t *object.Task) uint64 {
	var n uint64
	for _, o := range h.tasks {
		if o.ID != t.ID && o.Service == t.Service && o.Wanted() && !o.Ended() {
			n++
		}
	}
	return n
}

// portTaken reports whether a task that has not ended holds one of the ports that t opens on its host.
func (h *host) portTaken(t *object.Task) bool {
	want := HostPorts(t)
	for _, o := range h.tasks {
		if len(want) == 0 {
			return false
		}
		if o.ID == t.ID || o.Ended() {
			continue
		}
		for _, p := range HostPorts(o) {
			if slices.ContainsFunc(want, p.Collides) {
				return true
			}
		}
	}
	return false
}

// HostPorts returns the ports that a task opens on its host alone.
func HostPorts(t *object.Task) []object.HostPort {
	out := slices.Clip(t.Options.Ports)
	for _, p := range t.Endpoint.Ports {
		if p.PublishMode == swarm.PortConfigPublishModeHost && p.PublishedPort != 0 {
			out = append(out, object.HostPort{PortConfig: p.PortConfig})
		}
	}
	return out
}

// runs reports whether a platform matches want. Empty values match anything.
func runs(has swarm.Platform, want []swarm.Platform) bool {
	return len(want) == 0 || slices.ContainsFunc(want, func(p swarm.Platform) bool {
		return (p.OS == "" || p.OS == has.OS) && (p.Architecture == "" || object.Machine(p.Architecture) == object.Machine(has.Architecture))
	})
}

// hasPlugins reports whether the node has the task's volume and log drivers. A node that lists no log drivers is
// assumed to have all.
func hasPlugins(n object.Node, spec swarm.TaskSpec) bool {
	has := func(kind, name string) (found, listed bool) {
		for _, p := range n.Description.Engine.Plugins {
			if p.Type == kind {
				listed = true
				found = found || p.Name == name || p.Name == name+":latest"
			}
		}
		return found, listed
	}

	if len(n.Description.Engine.Plugins) == 0 {
		return true
	}

	if spec.ContainerSpec != nil {
		for _, m := range spec.ContainerSpec.Mounts {
			if m.Type != mount.TypeVolume || local(m) {
				continue
			}
			if found, _ := has("Volume", m.VolumeOptions.DriverConfig.Name); !found {
				return false
			}
		}
	}

	if d := spec.LogDriver; d != nil && d.Name != "" && d.Name != "none" {
		found, listed := has("Log", d.Name)
		return found || !listed
	}
	return true
}

// local reports whether a volume uses the local driver.
func local(m mount.Mount) bool {
	return m.VolumeOptions == nil || m.VolumeOptions.DriverConfig == nil ||
		m.VolumeOptions.DriverConfig.Name == "" || m.VolumeOptions.DriverConfig.Name == "local"
}
