package api

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
)

// PortName returns a port's published number and its protocol, as in 80/tcp.
func PortName(port swarm.PortConfig) string {
	return fmt.Sprintf("%d/%s", port.PublishedPort, cmp.Or(port.Protocol, network.TCP))
}

// ClosedPortMessage is what a task's error says of an ingress port that a host could not open.
func ClosedPortMessage(portName, hostname, why string) string {
	return fmt.Sprintf("port %s is not open on %s: %s", portName, hostname, why)
}

// ReportsClosedPort reports whether a task's error has the ClosedPortMessage for a port and a host.
func ReportsClosedPort(task swarm.Task, port swarm.PortConfig, hostname string) bool {
	return strings.Contains(task.Status.Err, ClosedPortMessage(PortName(port), hostname, ""))
}
