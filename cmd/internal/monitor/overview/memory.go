package overview

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
	"github.com/minictl/minictl/cmd/internal/pkg/xslices"
)

// findHostsOutOfMemory reports even a single kill for a host's lack of memory. One that comes every night would never add up to a series.
func findHostsOutOfMemory(services []Service, add func(api.Finding)) {
	victims := map[string][]string{} // services, by host
	for _, s := range services {
		for _, r := range s.Replicas {
			if r.HostOutOfMemory != "" && !r.OutOfMemory { // a series has a finding of its own
				victims[r.HostOutOfMemory] = append(victims[r.HostOutOfMemory], s.Name)
			}
		}
	}

	for _, host := range slices.Sorted(maps.Keys(victims)) {
		add(problem.HostOutOfMemory.New(host, api.Finding{
			Hosts: []string{host}, On: host,
			Headline: fmt.Sprintf("%s has run out of memory, and the kernel has killed a process of %s", host, list(slices.Compact(victims[host]))),
			Advice:   problem.HostOutOfMemory.Remedy,
		}))
	}
}

// findStacksOutOfMemory reports even a single kill for a stack's limit, until that limit is raised or removed.
func findStacksOutOfMemory(v View, add func(api.Finding)) {
	victims, hosts := map[string][]string{}, map[string][]string{} // by stack
	for _, s := range v.Services {
		for _, r := range s.Replicas {
			limit := v.Policies[s.Stack].Limits.Memory
			isRaised := limit == 0 || limit-r.StackLimit >= maxPageSize
			if r.StackLimit > 0 && !isRaised && !r.OutOfMemory { // a series has a finding of its own
				victims[s.Stack] = append(victims[s.Stack], s.Name)
				hosts[s.Stack] = xslices.AppendUnique(hosts[s.Stack], []string{r.Host})
			}
		}
	}

	for _, stack := range slices.Sorted(maps.Keys(victims)) {
		limit := v.Policies[stack].Limits.Memory
		add(problem.StackOutOfMemory.New(stack, api.Finding{
			Stack: stack,
			Headline: fmt.Sprintf("Stack %s has reached its limit of %s on %s, and the kernel has killed a process of %s",
				stack, api.StackLimits{Memory: limit}, list(hosts[stack]), list(slices.Compact(victims[stack]))),
			Advice: problem.StackOutOfMemory.Remedy,
			Cure:   raiseLimit(stack, limit),
		}))
	}
}

// maxPageSize bounds by how much the kernel rounds a limit down.
const maxPageSize = 64 << 10

// raiseLimit returns the command that doubles a stack's memory limit.
func raiseLimit(stack string, limit int64) string {
	return "minictl stack limit " + untrusted.Word(stack) + " " + api.MemoryFlag(2*limit)
}

// readPolicies returns the policies of all stacks, by stack.
func (o *Overview) readPolicies(ctx context.Context) map[string]api.StackPolicy {
	policies := map[string]api.StackPolicy{}
	if o.cfg.Policies == nil {
		return policies
	}
	stored, _ := o.cfg.Policies(ctx) // a damaged policy must not hide the cluster's status
	for stack, policy := range stored {
		policies[stack] = policy.StackPolicy
	}
	return policies
}
