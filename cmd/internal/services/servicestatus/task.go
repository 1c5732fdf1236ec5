// Package servicestatus decides which tasks serve, how many replicas a service should have, and why some are missing. It is pure,
// and every status that users see comes from it: the API and its clients, the page, the metrics and `cluster status`.
//
// The store alone cannot tell. A dead host never reports that its tasks have ended, and without a leader no host can. So a
// stored status is checked against the hosts' liveness and against where connections are routed, which need no leader.
//
// Package services/verdict builds on these counts to decide whether a change to a service has succeeded or failed.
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
	Nodes map[string]object.Node
	// Leaderless is set while this host has no leader, so that its copy of the store may be stale.
	Leaderless bool

	// Routed holds the containers that receive their service's connections. It covers this host's containers,
	// and the containers on Networks.
	Routed   map[Container]bool
	Networks map[string]bool // IDs of the cluster-wide networks
	// Announced returns a container's present addresses on one of Networks.
	Announced func(networkID string, c Container) []netip.Prefix
}

// Container identifies a container. The ID alone would let one host speak for another's.
type Container struct{ Node, ID string }

func containerOf(task *object.Task) Container {
	return Container{Node: task.Node, ID: task.Status.Container}
}

// Serves reports whether a task runs and receives its service's connections, as far as this host can tell.
func (f Facts) Serves(task *object.Task) bool {
	switch {
	case f.isHostDown(task):
		return false
	case f.Leaderless && f.Routed[containerOf(task)]: // the task may have started since its host could last report
		return true
	case !task.Life().IsReady, f.isUnrouted(task):
		return false
	}
	return task.Wanted() || f.isDaemonDown(task) // without a daemon, nothing stops an unwanted task
}

// Outage says why a task is out of service although the store does not show it as ended. It returns "" for all other tasks.
func (f Facts) Outage(task *object.Task) string {
	switch {
	case task.Ended() || f.Serves(task):
		return ""
	case f.isHostDown(task) && f.Leaderless: // this host may be the one that is cut off
		return "host " + f.hostName(task.Node) + " cannot be reached from " + f.hostName(f.Self)
	case f.isHostDown(task):
		return "host " + f.hostName(task.Node) + " is down"
	case task.Iteration != nil && task.Status.Down == "": // a job has exited, and its host is about to say how
		return ""
	case task.State() == swarm.TaskStateRunning && task.Wanted():
		return cmp.Or(task.Status.Down, "its container on "+f.hostName(task.Node)+" has stopped serving")
	}
	return ""
}

// Addresses returns where a task is reached on one of its networks. A container that was restarted without a leader may
// have new addresses, which its host cannot store.
func (f Facts) Addresses(task *object.Task, attachment object.Attached) []netip.Prefix {
	if f.Leaderless && f.Routed[containerOf(task)] {
		if present := f.Announced(attachment.Network, containerOf(task)); len(present) > 0 {
			return present
		}
	}

	var stored []netip.Prefix
	for _, text := range attachment.Addresses {
		if p, err := netip.ParsePrefix(text); err == nil { // an invalid entry would make clients reject a whole list of tasks
			stored = append(stored, p)
		}
	}
	return stored
}

// IsStale reports whether a task has stopped receiving connections since its record was read. The leader may then
// know of a successor that this host's copy of the store lacks.
func (f Facts) IsStale(task *object.Task) bool {
	return task.Serves() && !f.Leaderless && !f.isHostDown(task) && f.isUnrouted(task)
}

// isHostDown reports whether the task's host is dead, cut off or removed.
func (f Facts) isHostDown(task *object.Task) bool {
	node, isMember := f.Nodes[task.Node]
	return task.Node != "" && (!isMember || node.Status.State == swarm.NodeStateDown)
}

// isDaemonDown reports whether the task's host is up without its daemon. The host's containers keep running.
func (f Facts) isDaemonDown(task *object.Task) bool {
	return f.Nodes[task.Node].Status.State == swarm.NodeStateUnknown
}

// isUnrouted reports whether the task is known to receive no connections.
func (f Facts) isUnrouted(task *object.Task) bool {
	// Absence from Routed proves something only for the containers that Routed covers.
	covered := task.Node == f.Self
	for _, attachment := range task.Status.Networks {
		covered = covered || (f.Networks[attachment.Network] && len(attachment.Addresses) > 0)
	}
	return covered && !f.Routed[containerOf(task)]
}

// hostName returns a node's name, or its short ID once it has left.
func (f Facts) hostName(id string) string {
	return cmp.Or(f.Nodes[id].Description.Hostname, id[:min(len(id), 12)])
}
