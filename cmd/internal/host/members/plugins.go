package members

import (
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/runtime/container"
)

// builtinPlugins lists the drivers that every host has for services.
func builtinPlugins() (all []swarm.PluginDescription) {
	add := func(kind string, names ...string) {
		for _, name := range names {
			all = append(all, swarm.PluginDescription{Type: kind, Name: name})
		}
	}

	add("Log", container.LogDrivers()...)
	add("Network", netdriver.TypeBridge, netdriver.TypeHost, netdriver.TypeIPvlan, netdriver.TypeMacvlan, netdriver.TypeNull,
		netdriver.TypeOverlay)
	add("Volume", "local")
	return all
}
