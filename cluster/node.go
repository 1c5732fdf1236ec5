package cluster

import (
	"slices"

	"github.com/minictl/minictl/cluster/data/node"
)

// NodeID identifies a node.
type NodeID = node.ID

// Node is a host's record in the cluster.
type Node = node.Node

// NodeSpec holds the settings that users give a node.
type NodeSpec = node.Spec

// Role says how far a node is trusted.
type Role = node.Role

// The roles; see package node.
const (
	Manager = node.Manager
	Worker  = node.Worker
)

// Member is a node and its current status as seen from this host.
type Member = node.Member

// State is whether a member is up.
type State = node.State

// The states; see package node.
const (
	Down       = node.Down
	DaemonDown = node.DaemonDown
	Busy       = node.Busy
	Up         = node.Up
)

// StateOf returns the state of the member with the given ID, or Down if there is no such member.
func StateOf(members []Member, id string) State {
	for _, m := range members {
		if string(m.ID) == id {
			return m.State
		}
	}
	return Down
}

// NameOf returns the name of the member with the given ID, or the ID itself if there is no such member.
func NameOf(members []Member, id string) string {
	for _, m := range members {
		if string(m.ID) == id {
			return m.Name
		}
	}
	return id
}

// Hosts returns the members that run containers: all except the witnesses, which only vote.
func Hosts(members []Member) []Member {
	return slices.DeleteFunc(slices.Clone(members), func(m Member) bool { return m.Witness })
}
