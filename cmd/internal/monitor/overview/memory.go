package overview

import (
	"fmt"
	"maps"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/problem"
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
