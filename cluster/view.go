package cluster

import (
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/feature/clocks"
	"github.com/minictl/minictl/cluster/feature/clones"
	"github.com/minictl/minictl/cluster/feature/takeover"
	"github.com/minictl/minictl/cluster/network/gossip"
	"github.com/minictl/minictl/cluster/network/peers"
	"github.com/minictl/minictl/cluster/replica"
)

// View is the cluster as this host sees it. It changes nothing and contacts nobody.
type View struct {
	*layers
	ledger *takeover.Ledger
}

// ID returns the cluster's UUID.
func (v *View) ID() string { return v.local.State().Cluster }

// Epoch returns the current epoch, "<counter>.<random>". A takeover starts a new one.
func (v *View) Epoch() string { return v.local.State().Epoch }

// Clustered reports whether this host is in a cluster that others can join, as opposed to a cluster of one.
func (v *View) Clustered() bool { return v.local.Clustered() }

// ExternalStore returns the address of the external store, or "" if the cluster uses raft or this host is a worker.
func (v *View) ExternalStore() string { return v.local.State().Store }

// Standing says whether this machine is the member whose key it has.
func (v *View) Standing() machine.Standing { return v.local.State().Standing }

// Self returns this host's node record. It has no addresses in a cluster of one.
func (v *View) Self() Node { return v.local.Self() }

// Node returns a member's record. Unlike Members, it costs the same in a cluster of any size.
func (v *View) Node(id NodeID) (Node, bool) { return v.local.Node(id) }

// Members returns all nodes, including this host, sorted by name.
func (v *View) Members() []Member {
	votes := map[NodeID]bool{}
	for _, p := range v.replica.Configuration() {
		votes[NodeID(p.ID)] = p.Voter
	}

	leader, led := v.replica.Leader()
	self, external := v.local.Self(), v.ExternalStore() != ""
	nodes := v.local.Known()
	nodes[self.ID] = self
	members := make([]Member, 0, len(nodes))
	for id, n := range nodes {
		if n.Role == "" && external {
			n.Role = Manager
		}

		members = append(members, Member{
			Node: n, Voter: votes[id], Leader: led && leader == id && len(votes) > 0, // an external store has no leader
			State:     v.peers.StateOf(id),
			Endpoints: v.presence.Count(id),
		})
	}

	slices.SortFunc(members, func(a, b Member) int {
		if d := strings.Compare(a.Name, b.Name); d != 0 {
			return d
		}
		return strings.Compare(string(a.ID), string(b.ID))
	})
	return members
}

// Echo is the round trip and the loss on the path to a member.
type Echo = gossip.Echo

// Echo returns what gossip's probes have measured.
func (v *View) Echo(id NodeID) Echo {
	if s := v.peers.Session(); s != nil {
		return s.Gossip.Echo(string(id))
	}
	return Echo{}
}

// Patience lengthens the timeout of a call to members if some are far away.
func (v *View) Patience(onLAN time.Duration) time.Duration { return v.peers.Patience(onLAN) }

// Require returns an error unless every member supports the feature; see node.Require.
func (v *View) Require(feature node.Feature, subject string) error {
	return v.local.Require(feature, subject)
}

// How long the replica's WithLeader waits for a silent leader, which may only be busy.
const (
	ShortLeaderWait = 1500 * time.Millisecond // for callers with a fallback
	LongLeaderWait  = 3 * time.Second         // for callers without one
)

// OtherEpoch is a member that is reachable but in another epoch.
type OtherEpoch = peers.OtherEpoch

// Fork says that members have applied what the leader lacks.
type Fork = replica.Fork

// Status is this host's view of the cluster's ability to commit.
type Status struct {
	HasLeader bool      // store requests can be expected to succeed
	Heard     time.Time // last contact with another leader, or when this host stepped down; zero: never since Open
	Led       NodeID    // the last known leader; empty: none since Open
	Since     time.Time // the later of Heard and the opening of the replica
	// Missing lists hosts that have not rejoined since the last takeover. They keep their addresses until they are
	// removed.
	Missing     []NodeID
	OtherEpochs []OtherEpoch
	Refused     string // why the other members reject this host; empty if they do not
	Clocks      []clocks.Fault
	Fork        *Fork // nil unless the cluster's state has gone back in time
	Standing    machine.Standing
	Copies      []clones.Clone // of members
}

// Status returns this host's view without contacting other members.
func (v *View) Status() Status {
	st := Status{HasLeader: v.replica.HasLeader(), Refused: v.peers.Refused(), OtherEpochs: v.peers.OtherEpochs()}
	st.Standing, st.Copies = v.Standing(), v.clones.Copies()
	if q, ok := v.replica.Backend().(replica.Quorum); ok {
		st.Heard, st.Led = q.LastContact(), NodeID(q.LastLeader())
	}
	st.Clocks = v.clocks.Faults()
	st.Fork = v.replica.Fork()
	st.Since = later(st.Heard, v.replica.OpenedAt())

	if t, ok := v.ledger.Last(v.ops.ctx); ok {
		st.Missing = v.local.StillMembers(t.Missing)
	}
	return st
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
