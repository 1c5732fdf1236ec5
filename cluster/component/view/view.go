// Package view reports the cluster's members and status as this host sees them.
package view

import (
	"cmp"
	"slices"
	"time"

	"github.com/minictl/minictl/cluster/component/core"
	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/feature/clocks"
	"github.com/minictl/minictl/cluster/feature/clones"
	"github.com/minictl/minictl/cluster/feature/takeover"
	"github.com/minictl/minictl/cluster/network/gossip"
	"github.com/minictl/minictl/cluster/network/peers"
	"github.com/minictl/minictl/cluster/replica"
	"github.com/minictl/minictl/cluster/store/raft"
)

// View is the cluster as this host sees it. It changes nothing and contacts nobody.
type View struct {
	env    *core.Env
	ledger *takeover.Ledger
}

// New returns a View.
func New(env *core.Env, ledger *takeover.Ledger) *View {
	return &View{env: env, ledger: ledger}
}

// ID returns the cluster's UUID.
func (v *View) ID() string { return v.env.Local.State().Cluster }

// Epoch returns the current epoch, "<counter>.<random>". A new epoch starts with each takeover, in which one host
// continues the cluster after the quorum was lost.
func (v *View) Epoch() string { return v.env.Local.State().Epoch }

// Clustered reports whether this host is in a cluster that others can join, as opposed to being standalone.
func (v *View) Clustered() bool { return v.env.Local.Clustered() }

// ExternalStore returns the address of the external store, or "" if the cluster uses raft or this host is a worker.
func (v *View) ExternalStore() string { return v.env.Local.State().Store }

// Standing says whether this machine is the real member, or may be a clone started from a copy of the member's disk.
func (v *View) Standing() machine.Standing { return v.env.Local.State().Standing }

// Self returns this host's node record. The record of a standalone host has no addresses.
func (v *View) Self() node.Node { return v.env.Local.Self() }

// Node returns a member's record. Unlike Members, it costs the same in a cluster of any size.
func (v *View) Node(id node.ID) (node.Node, bool) { return v.env.Local.Node(id) }

// Members returns all nodes, including this host, sorted by name.
func (v *View) Members() []node.Member {
	isVoter := map[node.ID]bool{}
	for _, peer := range v.env.LocalStore.Configuration() {
		isVoter[node.ID(peer.ID)] = peer.Voter
	}

	leader, hasLeader := v.env.LocalStore.Leader()
	hasRaftLeader := hasLeader && len(isVoter) > 0 // an external store has neither voters nor a leader

	self := v.env.Local.Self()
	nodes := v.env.Local.Known()
	nodes[self.ID] = self

	members := make([]node.Member, 0, len(nodes))
	for id, record := range nodes {
		members = append(members, node.Member{
			Node:          record,
			Voter:         isVoter[id],
			Leader:        hasRaftLeader && leader == id,
			State:         v.env.Peers.StateOf(id),
			Awaited:       v.env.Peers.IsAwaited(id),
			OtherProtocol: v.env.Peers.Liveness.HasOtherProtocol(id),
			Endpoints:     v.env.Endpoints.Count(id),
		})
	}

	slices.SortFunc(members, func(a, b node.Member) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID))
	})
	return members
}

// Echo returns the round-trip time and the packet loss that gossip's probes have measured on the path to a member.
func (v *View) Echo(id node.ID) gossip.Echo {
	session := v.env.Peers.Session()
	if session == nil {
		return gossip.Echo{}
	}
	return session.Gossip.Echo(string(id))
}

// ScaleTimeout takes the timeout that a call to members needs on a LAN, and lengthens it if some members are far away.
func (v *View) ScaleTimeout(onLAN time.Duration) time.Duration {
	return v.env.Peers.ScaleTimeout(onLAN)
}

// Status says whether the cluster can commit writes, as far as this host knows, and what stands in the way.
type Status struct {
	// HasLeader means that requests to the store can be expected to succeed.
	HasLeader bool
	// LastContact is the time of the last contact with another leader, or when this host stepped down. It is zero if neither
	// has happened since the daemon started.
	LastContact time.Time
	// LastLeader is the last known leader. It is empty if there has been none since the daemon started.
	LastLeader node.ID
	// Since is when this host last had a leader, or else when the local store was opened. For a leader in office it is now,
	// even while its followers' answers are late and HasLeader is false.
	Since time.Time
	// Missing lists the hosts that have not rejoined since the last takeover. They keep their addresses until they are removed.
	Missing []node.ID
	// OtherEpochs lists the members that are reachable but in another epoch.
	OtherEpochs []peers.OtherEpoch
	// Refused is the reason why the other members reject this host, or empty if they accept it.
	Refused string
	// Clocks lists the faults of the members' clocks.
	Clocks []clocks.Fault
	// Fork is nil unless the cluster's state has gone back in time: members have applied writes that the leader lacks.
	Fork *replica.Fork
	// Standing is the result of View.Standing.
	Standing machine.Standing
	// Copies lists the known clones of members.
	Copies []clones.Clone
}

// HasLostLeader is unlike !HasLeader in that it overlooks a leader whose heartbeats are merely late, as they are in any stall.
func (s Status) HasLostLeader() bool {
	return !s.HasLeader && time.Since(s.Since) > raft.HeartbeatTimeout
}

// Status returns the current Status.
func (v *View) Status() Status {
	status := Status{
		HasLeader:   v.env.LocalStore.HasLeader(),
		Since:       v.env.LocalStore.OpenedAt(),
		OtherEpochs: v.env.Peers.OtherEpochs(),
		Refused:     v.env.Peers.Refused(),
		Clocks:      v.env.Clocks.Faults(),
		Fork:        v.env.LocalStore.Histories.Fork(),
		Standing:    v.Standing(),
		Copies:      v.env.Clones.Copies(),
	}
	if quorum, ok := v.env.LocalStore.Backend().(replica.Quorum); ok {
		status.LastContact = quorum.LastContact()
		status.LastLeader = node.ID(quorum.LastLeader())
		if quorum.IsLeader() {
			status.Since = time.Now()
		}
	}
	if status.LastContact.After(status.Since) {
		status.Since = status.LastContact
	}
	if lastTakeover, ok := v.ledger.Last(v.env.Ops.Context()); ok {
		status.Missing = v.env.Local.StillMembers(lastTakeover.Missing)
	}
	return status
}
