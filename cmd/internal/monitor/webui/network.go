package webui

import (
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/monitor/overview"
)

// networks is the page's section on networks.
type networks struct {
	Pictures []picture
	Idle     []network.Summary // users' networks on which no container runs
	BuiltIn  []builtIn
}

// builtIn is a built-in network with its number of containers.
type builtIn struct {
	network.Summary
	Containers int
}

func showNetworks(v overview.View, isBuiltIn func(network.Summary) bool) (out networks) {
	on, skip := map[string]int{}, map[string]bool{}
	for _, h := range v.Hosts {
		for _, c := range h.Containers() {
			for _, e := range c.Networks {
				if !stopped(c) {
					on[e.Network]++
				}

				// Other hosts' built-in networks have their own IDs, so match them by name.
				skip[e.Network] = isBuiltIn(network.Summary{Network: network.Network{Name: e.Name}})
			}
		}
	}

	for _, n := range v.Networks {
		switch {
		case isBuiltIn(n):
			skip[n.ID] = true
			out.BuiltIn = append(out.BuiltIn, builtIn{n, on[n.ID]})
		case on[n.ID] == 0:
			out.Idle = append(out.Idle, n)
		}
	}

	out.Pictures = draw(v, skip)
	return out
}
