package api

import (
	"slices"
)

// The values of ClusterStatus.Standing, for a machine that was started from a copy of a member's disk.
const (
	StandingWaiting = "waiting" // the machine may be a clone, and waits to learn whether the member still runs
	StandingCopy    = "copy"    // the machine is a clone
)

// Clone is a running copy of a member's disk.
type Clone struct {
	Of   string `json:"Of"`   // the member's name
	Addr string `json:"Addr"` // the address that the clone connects from
}

// SelfName returns the name of the host that answers.
func (s ClusterStatus) SelfName() string {
	if i := slices.IndexFunc(s.Nodes, func(n ClusterNodeStatus) bool { return n.ID == s.Self }); i >= 0 {
		return s.Nodes[i].Name
	}
	return s.Self
}
