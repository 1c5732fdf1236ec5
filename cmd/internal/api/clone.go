package api

import (
	"fmt"
	"slices"
)

// KindClone is the Finding.Kind of a machine that has another's node key.
const KindClone = "duplicate-node"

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

// StandingFinding returns the finding of a machine that is, or may be, a clone of the member called name. It is the
// machine's only finding, because the machine knows nothing else of the cluster.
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
