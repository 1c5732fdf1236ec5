package voters

import (
	"maps"
	"slices"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store/raft"
)

// Raft's peers are voters or learners. A learner replicates the log without a vote.

// Target returns how many of n nodes should vote. The number is odd. With two voters the loss of either would block
// commits, so two nodes have one.
func Target(n int) int {
	switch {
	case n >= raft.MaxVoters:
		return raft.MaxVoters
	case n >= 3:
		return 3
	default:
		return 1
	}
}

// planVoters returns one step toward the right set of voters: candidates for one promotion, or a voter to demote.
// Single steps keep a quorum in every intermediate configuration. A dead voter is demoted only after a live learner has
// replaced it. Both results are empty if nothing can be improved.
func planVoters(self string, peers []raft.Peer, alive func(id string) bool) (promote []string, demote string) {
	var voters, dead, learners []string
	for _, p := range peers {
		switch {
		case p.Voter:
			voters = append(voters, p.ID)
			if !alive(p.ID) {
				dead = append(dead, p.ID)
			}
		case alive(p.ID):
			learners = append(learners, p.ID)
		}
	}

	want := Target(len(peers))
	switch {
	case len(voters) < want && len(learners) > 0:
		return learners, ""
	case len(voters) == want && len(dead) > 0 && len(learners) > 0:
		return learners, "" // one too many now; the dead one goes in the next step
	case len(voters) > want && len(dead) > 0:
		return nil, dead[0]
	case len(voters) > want:
		i := slices.IndexFunc(voters, func(id string) bool { return id != self })
		if i >= 0 {
			return nil, voters[i]
		}
	}
	return nil, ""
}

// planDialable amends planVoters to prefer dialable hosts over remote ones, which are behind NAT and can only dial out.
// Two remote hosts reach each other only through a third. A remote leader keeps its vote until it has handed over; see
// Group.LeadNearby.
func planDialable(self string, peers []raft.Peer, alive, remote func(id string) bool) (promote []string, demote string) {
	var voters int
	var remoteVoters, candidates []string
	for _, p := range peers {
		switch {
		case p.Voter && !alive(p.ID):
			return planVoters(self, peers, alive) // replacing a dead voter comes first
		case p.Voter && remote(p.ID):
			remoteVoters = append(remoteVoters, p.ID)
			voters++
		case p.Voter:
			voters++
		case alive(p.ID) && !remote(p.ID):
			candidates = append(candidates, p.ID)
		}
	}

	want := Target(len(peers))
	if len(remoteVoters) == 0 || voters < want {
		return planVoters(self, peers, alive)
	}
	if voters == want {
		return candidates, "" // one too many then; a remote one goes in the next step
	}

	if i := slices.IndexFunc(remoteVoters, func(id string) bool { return id != self }); i >= 0 {
		return nil, remoteVoters[i]
	}
	return nil, ""
}

// planPeers returns one step toward making raft's peers equal the members: a node to add or a peer to drop. They differ
// after an interrupted leave or removal, which drops the peer first. A node that is down is added once it is up.
func planPeers(self string, nodes map[node.ID]node.Node, peers []raft.Peer, alive func(id string) bool) (add, drop string) {
	if len(peers) == 0 {
		return "", ""
	}
	for _, p := range peers {
		if _, here := nodes[node.ID(p.ID)]; !here && p.ID != self {
			return "", p.ID
		}
	}
	for _, id := range slices.Sorted(maps.Keys(nodes)) {
		if !slices.ContainsFunc(peers, func(p raft.Peer) bool { return p.ID == string(id) }) && alive(string(id)) {
			return string(id), ""
		}
	}
	return "", ""
}

// witnessesFirst moves witnesses that are learners to the front, so that they are promoted first. A witness is a
// manager that runs no containers, and exists only to vote.
func witnessesFirst(peers []raft.Peer, nodes map[node.ID]node.Node) []raft.Peer {
	waits := func(p raft.Peer) bool { return !p.Voter && nodes[node.ID(p.ID)].Witness }
	return slices.Concat(
		slices.DeleteFunc(slices.Clone(peers), func(p raft.Peer) bool { return !waits(p) }),
		slices.DeleteFunc(slices.Clone(peers), waits))
}

// dialableFirst moves the hosts that only dial out to the back.
func dialableFirst(peers []raft.Peer, dialsOut func(id string) bool) []raft.Peer {
	return slices.Concat(
		slices.DeleteFunc(slices.Clone(peers), func(p raft.Peer) bool { return dialsOut(p.ID) }),
		slices.DeleteFunc(slices.Clone(peers), func(p raft.Peer) bool { return !dialsOut(p.ID) }))
}
