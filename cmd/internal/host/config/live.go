package config

import (
	"github.com/minictl/minictl/netdriver/firewall"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/image"
)

// Live are the settings that can change while the daemon runs.
type Live struct {
	Debug      bool
	Labels     []string // key=value, about this host
	Registries image.Registries
	Containers container.Defaults
	OpenPorts  []firewall.HostPort
}
