package limits

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/docker/go-units"
	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/container"
)

// The kernel's bounds, except for maxMemory, which keeps sums of limits from overflowing.
const (
	minNanoCPUs = 1e7
	maxPids     = 1 << 22
	maxMemory   = units.PiB
)

// Validate checks the values of an update as minictl run does. The largest of the hosts bounds the CPUs.
func Validate(update api.StackLimitsUpdate, hosts []object.Node) error {
	l := update.Apply(api.StackLimits{})
	if err := container.ValidateResources(&mobycontainer.Resources{Memory: l.Memory}); err != nil {
		return err
	}

	var mostCPUs int64
	for _, host := range hosts {
		mostCPUs = max(mostCPUs, host.Description.Resources.NanoCPUs)
	}
	switch {
	case l.Memory > maxMemory:
		return apierror.Invalid("invalid memory limit: the maximum is %s", units.BytesSize(maxMemory))
	case l.NanoCPUs != 0 && (l.NanoCPUs < minNanoCPUs || l.NanoCPUs > mostCPUs):
		return apierror.Invalid("range of CPUs is from 0.01 to %.2f, as no host has more", float64(mostCPUs)/1e9)
	case l.Pids < 0 || l.Pids > maxPids:
		return apierror.Invalid("range of processes is from 1 to %d", maxPids)
	}
	return nil
}

// Escapes says why the containers of some services of a stack would not keep to the stack's limits.
func Escapes(stack string, specs []swarm.ServiceSpec) (reasons []string) {
	for _, spec := range specs {
		options, _ := api.RunOptionsOf(spec.TaskTemplate) // a replica with invalid options does not start
		switch {
		case options.HostConfig != nil && options.HostConfig.CgroupParent != "":
			reasons = append(reasons, fmt.Sprintf("%s has a cgroup_parent, which is outside the limits of %s: deploy it without that key",
				spec.Name, stack))
		case spec.TaskTemplate.ContainerSpec.Labels[api.LabelStack] != stack:
			reasons = append(reasons, fmt.Sprintf("the containers of %s lack their stack's label: "+
				"minictl service update --container-label-add %s=%s %[1]s", spec.Name, api.LabelStack, stack))
		}
	}
	return reasons
}

// Unsupported returns the message for a host that cannot enforce the limit of a flag.
func Unsupported(stack, host, flag string) string {
	return fmt.Sprintf("the kernel of %s lacks a cgroup controller for the %s of stack %s: minictl info there says how to enable it. "+
		"To do without: minictl stack limit %[3]s %[2]s 0", host, flag, stack)
}

// Obstacles says why limits would not bind all that runs of a stack. states are by host name, and specs are the stack's services.
func Obstacles(stack string, states map[string]HostState, specs []swarm.ServiceSpec) (reasons []string) {
	var toRestart, toRenew []string
	for _, host := range slices.Sorted(maps.Keys(states)) {
		for _, flag := range states[host].Unsupported {
			reasons = append(reasons, Unsupported(stack, host, flag))
		}

		for _, c := range states[host].Outside {
			isLasting := slices.ContainsFunc(specs, func(spec swarm.ServiceSpec) bool { return spec.Name == c.Service && !api.IsJob(spec) })
			switch {
			case !isLasting:
				reasons = append(reasons, fmt.Sprintf("%s runs outside the stack's cgroup. Let it end, or run: minictl --node %s stop %[1]s",
					c.Name, host))
			case c.HasOwnParent: // a container keeps that setting
				toRenew = append(toRenew, c.Service)
			default:
				toRestart = append(toRestart, strings.TrimPrefix(c.Service, stack+"_"))
			}
		}
	}

	const outside = "some replicas were started outside the stack's cgroup, as before an upgrade. " +
		"Unless they are just being replaced, restart them one at a time: "
	if len(toRestart) > 0 {
		reasons = append(reasons, outside+"minictl compose -p "+stack+" restart "+strings.Join(xslices.SortedUnique(toRestart), " "))
	}
	if len(toRenew) > 0 {
		reasons = append(reasons, outside+"minictl service restart "+strings.Join(xslices.SortedUnique(toRenew), " "))
	}
	return reasons
}

// Hazards says where the limits that an update sets are below what a stack uses. states are by host name.
func Hazards(stack string, update api.StackLimitsUpdate, states map[string]HostState) (hazards []string) {
	l := update.Apply(api.StackLimits{})
	for _, host := range slices.Sorted(maps.Keys(states)) {
		state := states[host]
		if l.Memory > 0 && state.Memory > l.Memory {
			hazards = append(hazards, fmt.Sprintf("%s uses %s of memory on %s, so a limit of %s would kill some of its processes",
				stack, units.BytesSize(float64(state.Memory)), host, units.BytesSize(float64(l.Memory))))
		}
		if l.Pids > 0 && state.Pids >= l.Pids {
			hazards = append(hazards, fmt.Sprintf("%s has %d processes and threads on %s, so with a limit of %d it could start no other",
				stack, state.Pids, host, l.Pids))
		}
	}
	return hazards
}

// Shortfalls says on which hosts a stack's replicas reserve more than its limits allow. reserved is by host name.
func Shortfalls(stack string, l api.StackLimits, reserved map[string]swarm.Resources) (notes []string) {
	for _, host := range slices.Sorted(maps.Keys(reserved)) {
		note := func(wanted, limit api.StackLimits) {
			notes = append(notes, fmt.Sprintf("%s reserves %s on %s, but is limited to %s. To raise that: minictl stack limit %[1]s %[5]s",
				stack, wanted, host, limit, wanted.Flags()))
		}
		if memory := reserved[host].MemoryBytes; l.Memory > 0 && memory > l.Memory {
			note(api.StackLimits{Memory: memory}, api.StackLimits{Memory: l.Memory})
		}
		if cpus := reserved[host].NanoCPUs; l.NanoCPUs > 0 && cpus > l.NanoCPUs {
			note(api.StackLimits{NanoCPUs: cpus}, api.StackLimits{NanoCPUs: l.NanoCPUs})
		}
	}
	return notes
}
