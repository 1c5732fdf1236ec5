package object

import (
	"maps"
	"slices"

	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"
)

// Routed is how the proxies reach a task. It is zero unless its service has a route with a port. The leader keeps it current while
// the task is wanted, so that a change of routes replaces no replica.
type Routed struct {
	Network string            `json:"network"` // the edge network's ID
	Ports   map[string]uint16 `json:"ports"`   // by the route's Host+Path; never changed in place
}

// Equal reports whether two say the same.
func (r Routed) Equal(o Routed) bool { return r.Network == o.Network && maps.Equal(r.Ports, o.Ports) }

// Numbers returns each port once, in order.
func (r Routed) Numbers() []uint16 { return slices.Compact(slices.Sorted(maps.Values(r.Ports))) }

// Deaf reports whether a task is known to listen on none of its routed ports.
func (t *Task) Deaf() bool {
	mayListen := func(port uint16) bool { return !slices.Contains(t.Status.Closed, port) }
	return len(t.Status.Closed) > 0 && len(t.Routed.Ports) > 0 && !slices.ContainsFunc(t.Routed.Numbers(), mayListen)
}

// ForeignNetwork returns the network mode that leaves a task without a namespace which the edge network could join, or "".
func ForeignNetwork(spec swarm.TaskSpec, o Options) mobycontainer.NetworkMode {
	if o.Run != nil && (o.SharesNetwork || o.Run.HostConfig.NetworkMode.IsNone()) {
		return o.Run.HostConfig.NetworkMode
	}

	for _, n := range spec.Networks {
		if n.Target == network.NetworkHost || n.Target == network.NetworkNone {
			return mobycontainer.NetworkMode(n.Target)
		}
	}
	return ""
}

// OnStandby reports whether the proxies send the task only the requests of its sticky sessions, and those that no other replica takes.
func (t *Task) OnStandby() bool { return !t.StandbySince.IsZero() }
