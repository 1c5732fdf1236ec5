package object

import (
	"cmp"
	"slices"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/runtime/volume"
)

// Node is a host as the scheduler sees it.
type Node struct {
	swarm.Node
	// Awaited is set if the host is down, but not yet for the cluster's failover delay. It may only have stalled.
	Awaited bool
	// OtherProtocol is set if the host's daemon runs, but has missed the cluster's switch to this release. It looks after the host's
	// replicas, but takes no orders.
	OtherProtocol bool
	// Volumes are the host's named volumes.
	Volumes []volume.Instance
	// Snapshots has the newest snapshot that the host stores of each volume.
	Snapshots []Snapshot
	// Room is as in Storage. Only transfers of volumes fill it in.
	Room *int64
	// DiskFull, MemoryInUse and StackMemory are as in Storage.
	DiskFull    bool
	MemoryInUse int64
	StackMemory map[string]int64
	// Identifies is set once the host has reported its Storage, with the identities of its volumes.
	Identifies bool
	// Worker is set if the host's reports count only for replicas that may run there.
	Worker bool
	// OffIngress is set if other hosts cannot forward services' ports to the host. Only the leader fills it in.
	OffIngress bool
}

// NodeOf returns a host with the facts that Docker's form has.
func NodeOf(host swarm.Node) Node {
	return Node{Node: host, Worker: host.Spec.Role == swarm.NodeRoleWorker}
}

// SwarmNodes returns hosts in Docker's form.
func SwarmNodes(nodes []Node) (hosts []swarm.Node) {
	for _, n := range nodes {
		hosts = append(hosts, n.Node)
	}
	return hosts
}

// Name returns the name that users know the node by.
func (n Node) Name() string { return cmp.Or(n.Description.Hostname, n.ID) }

// Volume returns the node's volume of that name.
func (n Node) Volume(name string) (volume.Instance, bool) {
	for i := range n.Volumes { // to copy each would take most of the time
		if n.Volumes[i].Name == name {
			return n.Volumes[i], true
		}
	}
	return volume.Instance{}, false
}

// Nodes adds to each host the volumes that it has reported.
func (v *View) Nodes(hosts []Node) []Node {
	out := slices.Clone(hosts)
	for i, h := range hosts {
		if s := v.Storages[h.ID]; s != nil {
			out[i].Volumes, out[i].Snapshots, out[i].DiskFull = s.Instances, s.Snapshots, s.DiskFull
			out[i].MemoryInUse = max(s.MemoryInUse, 0)
			out[i].StackMemory = s.StackMemory
			out[i].Identifies = !slices.ContainsFunc(s.Instances, func(c volume.Instance) bool { return c.ID == "" && !c.Importing })
		}
	}
	return out
}

// Machine returns an architecture by uname's name for it, which docker uses for nodes. Images and Go have other names.
func Machine(arch string) string {
	switch arch {
	case "amd64":
		return "x86_64"
	case "arm64":
		return "aarch64"
	}
	return arch
}
