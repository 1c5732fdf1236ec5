// Package fence tells whether two hosts are of the same cluster and epoch, and if not, which of them is behind.
package fence

import (
	"fmt"
	"slices"

	"github.com/containerd/errdefs"
)

// Fence identifies a cluster and its epoch. Only hosts that agree on both work together. An epoch is a generation of
// the store; each takeover (`cluster recover`) starts a new one.
type Fence struct {
	Cluster string   `json:"cluster"`        // UUID
	Epoch   string   `json:"epoch"`          // "<counter>.<random>"; concurrent takeovers differ in the random part
	Past    []string `json:"past,omitempty"` // the epochs that Epoch supersedes, oldest first
}

// Relation is how another node's fence compares to this node's.
type Relation int

// The relations.
const (
	Same    Relation = iota
	Foreign          // of another cluster
	Behind           // the other node is in an earlier epoch
	Ahead            // the other node is in a later epoch
	Split            // neither epoch supersedes the other
)

// Compare returns the relation of theirs to f. It ignores the counters, because more takeovers do not make a partition
// authoritative.
func (f Fence) Compare(theirs Fence) Relation {
	switch {
	case f.Cluster != theirs.Cluster:
		return Foreign
	case f.Epoch == theirs.Epoch:
		return Same
	case slices.Contains(f.Past, theirs.Epoch):
		return Behind
	case slices.Contains(theirs.Past, f.Epoch):
		return Ahead
	}
	return Split
}

// Check returns an error for an operator unless theirs has the same cluster and epoch.
func (f Fence) Check(theirs Fence) error {
	switch f.Compare(theirs) {
	case Same:
		return nil
	case Foreign:
		return fmt.Errorf("that node is of another cluster (%s, not %s): %w", theirs.Cluster, f.Cluster, errdefs.ErrPermissionDenied)
	case Behind:
		return fmt.Errorf("that node is from before a takeover of this cluster (epoch %s, now %s) and rejoins automatically: %w",
			theirs.Epoch, f.Epoch, errdefs.ErrPermissionDenied)
	case Ahead:
		return fmt.Errorf("this node is from before a takeover of its cluster (epoch %s, now %s) and rejoins automatically: %w",
			f.Epoch, theirs.Epoch, errdefs.ErrPermissionDenied)
	default:
		return fmt.Errorf("two partitions of this cluster were recovered separately (epochs %s and %s): "+
			"run `minictl cluster rejoin` on the nodes of the partition to abandon: %w",
			f.Epoch, theirs.Epoch, errdefs.ErrPermissionDenied)
	}
}
