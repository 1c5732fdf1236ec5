package stackfile

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/docker/cli/cli/compose/loader"
	"github.com/docker/cli/cli/compose/schema"
	"github.com/docker/cli/cli/compose/types"
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/api"
)

// ChangedNetworks names the settings that the stack's existing networks lack. A deploy never changes a network. Labels that mean
// nothing to minictl get only a warning.
func (s *Stack) ChangedNetworks(stack string, existing []network.Summary) (warnings, refusals []string) {
	declared := s.find("networks.*")
	for position, n := range declared {
		if slices.ContainsFunc(declared[position+1:], func(later node) bool { return later.key == n.key }) {
			continue // a later file overrides it
		}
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

		for _, flag := range updateFlags(existing[i].Network, want.Labels) {
			refusals = append(refusals, fmt.Sprintf("%s: network %s has another setting: first run minictl network update %s %[2]s", n.path, name, flag))
		}

		keys := lacking(existing[i].Network, want)
		text := fmt.Sprintf("%s: network %s exists, so changes to %s are not applied: remove the stack first, or rename the network",
			n.path, name, list(slices.Clone(keys)))
		if slices.ContainsFunc(keys, func(key string) bool { return key != "labels" }) {
			refusals = append(refusals, text)
		} else if len(keys) > 0 {
			warnings = append(warnings, text)
		}
	}
	return warnings, refusals
}

// updateFlags returns the flags of network update that give a network what its labels in the files ask for.
func updateFlags(have network.Network, labels map[string]string) (flags []string) {
	wantsClosed := api.ClosedToWorkers(have.Driver, labels)
	if labels[api.LabelWorkers] != "" && wantsClosed != api.ClosedToWorkers(have.Driver, have.Labels) {
		flags = append(flags, fmt.Sprintf("--workers=%t", !wantsClosed))
	}
	wantsOneInterface := api.HasOneInterface(have.Driver, labels)
	if labels[api.LabelOneInterface] != "" && wantsOneInterface != api.HasOneInterface(have.Driver, have.Labels) {
		flags = append(flags, fmt.Sprintf("--one-interface=%t", wantsOneInterface))
	}
	return flags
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
		add(have.Labels[key] != value && key != api.LabelWorkers && key != api.LabelOneInterface, "labels")
	}
	for _, pool := range want.Ipam.Config {
		same := func(c network.IPAMConfig) bool { return c.Subnet.String() == pool.Subnet }
		add(pool != nil && !slices.ContainsFunc(have.IPAM.Config, same), "ipam")
	}
	return keys
}
