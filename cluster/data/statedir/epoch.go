package statedir

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/minictl/minictl/cluster/data/fence"
	"github.com/minictl/minictl/cluster/store"
)

// An epoch is a generation of the cluster's store, named "<counter>.<random>". A new one starts with each takeover
// (`cluster recover`), in which one host continues a cluster that has lost its quorum. Hosts remember the past epochs,
// to recognize a member that is still in one and let it rejoin.

// MaxPast bounds the number of past epochs. A host that missed more must join as a new node.
const MaxPast = 64

// PastEpoch is an epoch that a host has left, and the last revision it applied in it.
type PastEpoch struct {
	Epoch   string         `json:"epoch"`
	Decided store.Revision `json:"decided"`
}

// Fence returns the cluster and epochs that this host presents in handshakes.
func (st State) Fence() fence.Fence {
	return fence.Fence{Cluster: st.Cluster, Epoch: st.Epoch, Past: st.Past}
}

// NextEpoch returns the state after a takeover. It resets the revision of the saved node table, because revisions of
// different epochs are not comparable.
func (st State) NextEpoch() State {
	st.Past = AddEpochs(st.Past, st.Epoch)
	st.Epoch, st.NodesRev = EpochAfter(st.Epoch), 0
	return st
}

// EpochAfter returns a new epoch with the next counter.
func EpochAfter(epoch string) string {
	counter, _, _ := strings.Cut(epoch, ".")
	n, _ := strconv.ParseUint(counter, 10, 64) // a damaged counter counts as 0; the random part keeps epochs distinct
	return fmt.Sprintf("%d.%s", n+1, randomHex(4))
}

// AddEpochs returns past extended by the epochs it lacks, keeping the newest MaxPast.
func AddEpochs(past []string, more ...string) []string {
	past = slices.Clone(past)
	for _, e := range more {
		if !slices.Contains(past, e) {
			past = append(past, e)
		}
	}
	return past[max(len(past)-MaxPast, 0):]
}
