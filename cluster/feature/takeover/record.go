package takeover

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/store"
)

// A takeover (`cluster recover`) makes one host the only voter after a lost quorum, and starts a new epoch: a new
// generation of the store. Hosts that carry on with a separate store are another partition. When such a host rejoins,
// it brings the objects of its old store, each as a Leftover.

// Record describes the cluster's last takeover. It is the value of keyspace.Takeover.
type Record struct {
	Epoch   string    `json:"epoch"`
	Node    node.ID   `json:"node"` // the host that took over
	At      time.Time `json:"at"`
	Missing []node.ID `json:"missing"` // hosts that have not rejoined
	// Settling lists hosts that have rejoined, but have yet to claim all their containers' IP addresses in the store.
	Settling []node.ID `json:"settling,omitempty"`
	// Unaccepted lists members of a restored backup that no operator has accepted yet.
	Unaccepted []node.ID `json:"unaccepted,omitempty"`
	// Networks lists the keys known at this or an earlier takeover, or merged since. Any other key that a rejoining
	// host brings was created in its partition. Despite its name, the list holds the keys of all merged objects except
	// nodes.
	Networks []string `json:"networks,omitempty"`
	// Nodes is like Networks, for members.
	Nodes []node.ID `json:"nodes,omitempty"`
	// Decided maps each past epoch to the last revision of it that this partition has seen. An object that is no newer
	// and is absent here was deleted.
	Decided map[string]store.Revision `json:"decided,omitempty"`
}

// hasSeen reports whether this partition has already seen p, and so either has it or has deleted it.
func (t Record) hasSeen(p Leftover) bool {
	switch last, ok := t.Decided[p.Epoch]; {
	case ok && p.Rev <= last && !p.Forked: // Forked: the two stores used p.Rev for different writes
		return true
	case strings.HasPrefix(p.Key, keyspace.NodePrefix):
		return slices.Contains(t.Nodes, node.ID(strings.TrimPrefix(p.Key, keyspace.NodePrefix)))
	}
	return slices.Contains(t.Networks, p.Key)
}

// MarkSeen marks a key as seen, so that it is not merged again.
func (t *Record) MarkSeen(key string) {
	if id, ok := strings.CutPrefix(key, keyspace.NodePrefix); ok {
		t.Nodes = insert(t.Nodes, node.ID(id))
	} else {
		t.Networks = insert(t.Networks, key)
	}
}

// advance advances Decided to the given revisions.
func (t *Record) advance(epochs []statedir.PastEpoch) {
	for _, e := range epochs {
		if t.Decided == nil {
			t.Decided = map[string]store.Revision{}
		}
		t.Decided[e.Epoch] = max(t.Decided[e.Epoch], e.Decided)
	}
}

func insert[S ~[]E, E cmp.Ordered](sorted S, e E) S {
	if i, exists := slices.BinarySearch(sorted, e); !exists {
		return slices.Insert(sorted, i, e)
	}
	return sorted
}
