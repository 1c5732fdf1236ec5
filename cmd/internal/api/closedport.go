package api

import (
	"cmp"
	"fmt"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
)

// ClosedPort is a host's report that something else holds one of a service's ingress ports.
type ClosedPort struct {
	Service string // name
	Port    string // see PortName
	NodeID  string
	Why     string // names the holder
}

// PortName returns a port's published number and its protocol, as in 80/tcp.
func PortName(port swarm.PortConfig) string {
	return fmt.Sprintf("%d/%s", port.PublishedPort, cmp.Or(port.Protocol, network.TCP))
}
