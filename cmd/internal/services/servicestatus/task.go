// Package servicestatus decides which tasks serve, how many replicas a service should have, and why some are missing. It is pure,
// and every status that users see comes from it: the API and its clients, the page, the metrics and `cluster status`.
//
// The store alone cannot tell. A dead host never reports that its tasks have ended, and without a leader no host can. So a
// stored status is checked against the hosts' liveness and against where connections are routed, which need no leader.
package servicestatus

import (
	"cmp"
	"net/netip"
	"time"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/services/object"
)

// Facts is what one host observes of the cluster, apart from the stored services and tasks.
type Facts struct {
	Now  time.Time
	Self string // this host's node ID
	// Nodes are the members, by ID. A host that is up without its daemon has the state unknown.
	Nodes map[string]swarm.Node
	// Leaderless is set while this host has no leader, so that its copy of the store may be stale.
	Leaderless bool

	// Routed holds the containers that receive their service's connections. It covers this host's containers,
	// and those on Networks.
	Routed   map[Container]bool
	Networks map[string]bool // IDs of the cluster-wide networks
	// Announced returns a container's present addresses on one of Networks.
	Announced func(networkID string, c Container) []netip.Prefix
}

// Container identifies a container. The ID alone would let one host speak for another's.
type Container struct{ Node, ID string }

func containerOf(t *object.Task) Container { return Container{Node: t.Node, ID: t.Status.Container} }

// Serves reports whether a task does its service's work.
func (f Facts) Serves(t *object.Task) bool {
	switch {
	case f.hostDown(t):
		return false
	case f.Leaderless && f.Routed[containerOf(t)]: // its host may have started it since the last report
		return true
	case t.State() != swarm.TaskStateRunning, t.Status.Down != "", f.unrouted(t):
		return false
	}
	return t.Wanted() || f.daemonDown(t) // without a daemon, nothing stops it
}

// Outage says why a task is not what its stored state claims. It returns "" if that state holds.
func (f Facts) Outage(t *object.Task) string {
	switch {
	case t.Ended() || f.Serves(t):
		return ""
	case f.hostDown(t) && f.Leaderless: // this host may be the one that is cut off
		return "host " + f.hostName(t.Node) + " cannot be reached from " + f.hostName(f.Self)
	case f.hostDown(t):
		return "host " + f.hostName(t.Node) + " is down"
	case t.State() == swarm.TaskStateRunning && t.Wanted():
		return cmp.Or(t.Status.Down, "its container on "+f.hostName(t.Node)+" has stopped serving")
	}
	return ""
}

// Addresses returns where a task is reached on one of its networks. A container that was restarted without a leader may
// have new addresses, which its host cannot store.
func (f Facts) Addresses(t *object.Task, on object.Attached) []netip.Prefix {
	if f.Leaderless && f.Routed[containerOf(t)] {
		if present := f.Announced(on.Network, containerOf(t)); len(present) > 0 {
			return present
		}
	}

	var stored []netip.Prefix
	for _, text := range on.Addresses {
		if p, err := netip.ParsePrefix(text); err == nil { // an invalid entry would make clients reject a whole list of tasks
			stored = append(stored, p)
		}
	}
	return stored
}

// IsStale reports whether a task was withdrawn after its record was read, so that the leader may know of a successor.
func (f Facts) IsStale(t *object.Task) bool {
	return !f.Leaderless && !f.hostDown(t) && t.Wanted() && t.State() == swarm.TaskStateRunning && t.Status.Down == "" && f.unrouted(t)
}

// hostDown reports whether the task's host is dead, cut off or removed.
func (f Facts) hostDown(t *object.Task) bool {
	n, member := f.Nodes[t.Node]
	return t.Node != "" && (!member || n.Status.State == swarm.NodeStateDown)
}

func (f Facts) daemonDown(t *object.Task) bool {
	return f.Nodes[t.Node].Status.State == swarm.NodeStateUnknown
}

// unrouted reports whether the task is known to receive no connections.
func (f Facts) unrouted(t *object.Task) bool {
	covered := t.Node == f.Self
	for _, a := range t.Status.Networks {
		covered = covered || f.Networks[a.Network] && len(a.Addresses) > 0
	}
	return covered && !f.Routed[containerOf(t)]
}

// hostName returns a node's name, or its short ID once it has left.
func (f Facts) hostName(id string) string {
	return cmp.Or(f.Nodes[id].Description.Hostname, id[:min(len(id), 12)])
}

// Exited reports whether a task ended without being told to, even with exit code 0.
func Exited(t *object.Task) bool {
	state := t.State()
	return state == swarm.TaskStateComplete || state == swarm.TaskStateFailed || state == swarm.TaskStateRejected
}
