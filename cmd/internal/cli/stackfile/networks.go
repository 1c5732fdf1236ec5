package stackfile

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/docker/cli/cli/compose/loader"
	"github.com/docker/cli/cli/compose/schema"
	"github.com/docker/cli/cli/compose/types"
	"github.com/moby/moby/api/types/network"
)

// ChangedNetworks warns of settings that the stack's existing networks lack. A deploy never changes a network.
func (s *Stack) ChangedNetworks(stack string, existing []network.Summary) (out []string) {
	for _, n := range s.find("networks.*") {
		if schema.Validate(map[string]any{"version": "3", "networks": map[string]any{"n": n.value}}, "3") != nil {
			continue // Transform panics on the wrong types
		}

		var want types.NetworkConfig
		if err := loader.Transform(n.value, &want); err != nil || want.External.External {
			continue
		}

		name := cmp.Or(want.Name, stack+"_"+n.key)
		i := slices.IndexFunc(existing, func(e network.Summary) bool { return e.Name == name })
		if i < 0 {
			continue
		}

		if keys := lacking(existing[i].Network, want); len(keys) > 0 {
			out = append(out, fmt.Sprintf("%s: network %s exists, so changes to %s are not applied: remove the stack first, or rename the network",
				n.path, name, list(keys)))
		}
	}
	return out
}

func lacking(have network.Network, want types.NetworkConfig) (keys []string) {
	add := func(differs bool, key string) {
		if differs {
			keys = append(keys, key)
		}
	}

	add(want.Driver != "" && want.Driver != have.Driver, "driver")
	add(want.Internal && !have.Internal, "internal")
	for key, value := range want.DriverOpts {
		had, ok := have.Options[key]
		add(!ok || had != value, "driver_opts")
	}
	for key, value := range want.Labels {
		add(have.Labels[key] != value, "labels")
	}
	for _, pool := range want.Ipam.Config {
		same := func(c network.IPAMConfig) bool { return c.Subnet.String() == pool.Subnet }
		add(pool != nil && !slices.ContainsFunc(have.IPAM.Config, same), "ipam")
	}
	return keys
}
