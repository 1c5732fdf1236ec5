package api

import (
	"fmt"
	"slices"
)

// KindClone is the Finding.Kind of a machine that has another's node key.
const KindClone = "duplicate-node"

// The values of ClusterStatus.Standing.
const (
	StandingWaiting = "waiting"
	StandingCopy    = "copy"
)

// Clone is a running copy of a member's disk.
type Clone struct {
	Of   string `json:"Of"`   // the member's name
	Addr string `json:"Addr"` // that it calls from
}

// SelfName returns the name of the host that answers.
func (s ClusterStatus) SelfName() string {
	if i := slices.IndexFunc(s.Nodes, func(n ClusterNodeStatus) bool { return n.ID == s.Self }); i >= 0 {
		return s.Nodes[i].Name
	}
	return s.Self
}

// StandingFinding is the one problem of a machine that is not the member with that name. It knows nothing else of the cluster.
func StandingFinding(standing, name string) Finding {
	if standing == StandingWaiting {
		return Finding{
			Severity: SeverityError, Kind: KindClone,
			Cause: fmt.Sprintf("This machine has the disk of %s, and may be a copy. It takes no part in the cluster "+
				"until the other hosts have answered it for a minute without hearing %[1]s.", name),
			Advice: fmt.Sprintf("If %s is gone for good, or was this machine, `minictl cluster claim` ends the wait.", name),
		}
	}
	return Finding{
		Severity: SeverityError, Kind: KindClone, Cure: "minictl cluster leave",
		Cause: fmt.Sprintf("This machine is a copy of %s, and takes no part in the cluster.", name),
		Advice: fmt.Sprintf("If %s is gone for good, `minictl cluster claim` puts this machine in its place. "+
			"Otherwise make it a host of its own; that does not affect %[1]s.", name),
	}
}
