// Package updateorder names the orders in which a replica is replaced, each with its reason, and finds the reasons that a spec shows.
//
// The leader decides the order of each replacement in services/orchestrate, and stores it on the successor. The successor's host may
// only veto an overlap.
package updateorder

import (
	"slices"
	"strings"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/runtime/container"
)

// Order says whether a successor starts before its predecessor stops, or else why not.
type Order string

// The orders in which both run for a while.
const (
	StartFirst Order = "start-first"
	// StartFirstUnlessDatabase starts the successor on its predecessor's storage. The host vetoes that if the predecessor is a database.
	StartFirstUnlessDatabase Order = "start-first-unless-database"
)

// The reasons for which the predecessor stops first.
const (
	Configured      Order = "configured"       // the spec says so
	Exclusive       Order = "exclusive"        // a container name, a fixed address, or a port or the network of the host
	OneWriter       Order = "one-writer"       // both would write to the same data
	Device          Order = "device"           // it may admit one user, and a GPU's memory seldom holds a model twice
	SharedNamespace Order = "shared-namespace" // or the volumes of another container
	KeepsAddress    Order = "keeps-address"    // the replica can pass its name's address on only by stopping
	NoPort          Order = "no-port"          // a scheduler or a bot must never run twice, and loses no request
	NoRoom          Order = "no-room"          // no host can take the successor while the predecessor runs
)

// StartsFirst reports whether the successor starts while its predecessor runs.
func (o Order) StartsFirst() bool { return o == StartFirst || o == StartFirstUnlessDatabase }

// Obstacle returns what a spec shows against running two of its containers at once, or "".
func Obstacle(spec swarm.ServiceSpec) Order {
	options, _ := api.RunOptionsOf(spec.TaskTemplate) // invalid options have no effect
	host := options.HostConfig

	switch {
	case hasOwnIdentity(options), len(host.PortBindings) > 0, usesHostPorts(spec):
		return Exclusive
	case slices.ContainsFunc(spec.TaskTemplate.ContainerSpec.Mounts, mayHoldState):
		return OneWriter
	case host.Privileged, len(host.Devices) > 0, len(host.DeviceRequests) > 0:
		return Device
	case len(host.VolumesFrom) > 0, isShared(string(host.NetworkMode)), isShared(string(host.PidMode)), isShared(string(host.IpcMode)):
		return SharedNamespace
	}
	return ""
}

func hasOwnIdentity(options api.RunOptions) bool {
	for _, endpoint := range options.Endpoints {
		if endpoint != nil && (endpoint.IPAMConfig != nil || len(endpoint.MacAddress) > 0) {
			return true
		}
	}
	return options.Name != ""
}

func usesHostPorts(spec swarm.ServiceSpec) bool {
	isHostNetwork := func(n swarm.NetworkAttachmentConfig) bool { return n.Target == network.NetworkHost }
	isHostPort := func(p swarm.PortConfig) bool { return p.PublishMode == swarm.PortConfigPublishModeHost }
	hasHostPort := spec.EndpointSpec != nil && slices.ContainsFunc(spec.EndpointSpec.Ports, isHostPort)
	return hasHostPort || slices.ContainsFunc(spec.TaskTemplate.Networks, isHostNetwork)
}

func mayHoldState(m mount.Mount) bool {
	if m.ReadOnly {
		return false
	}
	if m.Type != mount.TypeBind {
		return m.Type == mount.TypeVolume
	}
	isDaemonSocket := strings.HasSuffix(m.Source, "/docker.sock") || strings.HasSuffix(m.Source, "/minictl.sock")
	return !isDaemonSocket && !container.IsSameOnAllHosts(m.Source)
}

// isShared reports whether the mode of a namespace names another container.
func isShared(mode string) bool {
	return strings.HasPrefix(mode, "service:") || strings.HasPrefix(mode, "container:")
}
