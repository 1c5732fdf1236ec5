package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/raft"
)

// votersFor returns how many of n nodes should vote. The number is odd. With two voters the loss of either would block
// commits, so two nodes have one.
func votersFor(n int) int {
	switch {
	case n >= 5:
		return 5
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

	want := votersFor(len(peers))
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

// planPeers returns one step toward making raft's peers equal the members: a node to add or a peer to drop. They differ
// after an interrupted leave or removal, which drops the peer first. A node that is down is added once it is up.
func planPeers(self string, nodes map[NodeID]Node, peers []raft.Peer, alive func(id string) bool) (add, drop string) {
	if len(peers) == 0 {
		return "", ""
	}
	for _, p := range peers {
		if _, here := nodes[NodeID(p.ID)]; !here && p.ID != self {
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

// keepVoters reconciles raft's configuration with the members while this host leads.
func (c *Cluster) keepVoters(ctx context.Context) {
	everySecond(ctx, func() (done bool) {
		b, s := c.decider(), c.session()
		if s == nil || c.leaving.Load() || !b.IsLeader() {
			return false
		}
		self := string(c.Self().ID)
		if err := c.keepPeers(ctx, b, s.gossip.Alive); err != nil {
			c.log.Warn("cannot change who follows", "err", err)
		}
		promote, demote := planVoters(self, c.witnessesFirst(b.Configuration()), s.gossip.Alive)
		if err := c.changeVoter(ctx, b, promote, demote); err != nil {
			c.log.Warn("cannot change who votes", "promote", promote, "demote", demote, "err", err)
		}
		return false
	})
}

// watchRoles reports changes of raft's configuration as member changes. No other event accompanies them.
func (c *Cluster) watchRoles(ctx context.Context) {
	was := c.decider().Configuration()
	everySecond(ctx, func() (done bool) {
		is := c.decider().Configuration()
		if !slices.Equal(was, is) {
			c.events.add(event{members: true})
		}
		was = is
		return false
	})
}

func (c *Cluster) keepPeers(ctx context.Context, b backend, alive func(id string) bool) error {
	pairs, _, err := b.Range(ctx, prefixNode, false)
	if err != nil {
		return err
	}

	nodes := c.decodeNodes(pairs)
	self := c.Self().ID
	if _, here := nodes[self]; !here {
		return nil // a leader that is being dropped, or that has not applied its table yet
	}

	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	switch add, drop := planPeers(string(self), nodes, b.Configuration(), alive); {
	case add != "":
		if err := b.AddLearner(ctx, add); err != nil {
			return fmt.Errorf("have node %s follow: %w", add, err)
		}
		c.log.Info("a member follows again", "node", add, "name", nodes[NodeID(add)].Name)
	case drop != "":
		if err := b.RemoveNode(ctx, drop); err != nil {
			return fmt.Errorf("have node %s follow no more: %w", drop, err)
		}
		c.log.Info("who is no member follows no more", "node", drop)
	}
	return nil
}

// witnessesFirst moves witnesses that are learners to the front, so that they are promoted first.
func (c *Cluster) witnessesFirst(peers []raft.Peer) []raft.Peer {
	nodes := c.known()
	waits := func(p raft.Peer) bool { return !p.Voter && nodes[NodeID(p.ID)].Witness }
	return slices.Concat(
		slices.DeleteFunc(slices.Clone(peers), func(p raft.Peer) bool { return !waits(p) }),
		slices.DeleteFunc(slices.Clone(peers), waits))
}

func (c *Cluster) changeVoter(ctx context.Context, b backend, promote []string, demote string) error {
	var errs []error
	for _, id := range promote { // a lagging learner must not block the other candidates
		call, cancel := context.WithTimeout(ctx, callTimeout)
		err := b.Promote(call, id)
		cancel()
		if err == nil {
			c.log.Info("node votes now", "node", id)
			return nil
		}
		errs = append(errs, err)
	}

	if demote != "" {
		ctx, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		if err := b.Demote(ctx, demote); err != nil {
			return err
		}
		c.log.Info("node votes no more", "node", demote)
	}
	return errors.Join(errs...)
}

// handOver transfers leadership to another live voter, if there is one, which saves an election timeout. It does
// nothing on a follower.
func (c *Cluster) handOver(ctx context.Context) {
	b := c.decider()
	if !b.IsLeader() {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()

	for _, p := range c.heirs(0) {
		if !p.Voter {
			return
		}
		err := b.TransferLeadership(ctx, p.ID)
		if err == nil {
			return
		}
		c.log.Debug("lead not handed over", "node", p.ID, "err", err)
	}
}

// heirPatience bounds the transfer to one successor, which may be busy, lagging or dead.
const heirPatience = 2 * time.Second

// voterPatience is how long a voter has to answer before it is demoted during a removal. One that was merely busy is
// promoted again soon.
const voterPatience = time.Second

// yield makes another live member the leader, promoting it if needed, so that this host can leave. It tries the
// successors in rotating order until ctx ends. Reconcile later undoes needless promotions.
func (c *Cluster) yield(ctx context.Context) error {
	b := c.decider()
	for first := 0; ; first++ {
		heirs := c.heirs(first)
		if len(heirs) == 0 {
			return fmt.Errorf("no live member can take over: %w", errdefs.ErrUnavailable)
		}

		var err error
		for _, heir := range heirs {
			if ctx.Err() != nil {
				return errors.Join(err, ctx.Err())
			}
			if err = c.yieldTo(ctx, b, heir); err == nil || !b.IsLeader() {
				return nil
			}
			c.log.Debug("lead not handed over", "node", heir.ID, "err", err)
		}

		select {
		case <-time.After(joinPause):
		case <-ctx.Done():
			return err
		}
	}
}

func (c *Cluster) yieldTo(ctx context.Context, b backend, heir raft.Peer) error {
	ctx, cancel := context.WithTimeout(ctx, heirPatience)
	defer cancel()
	if !heir.Voter {
		if err := b.Promote(ctx, heir.ID); err != nil {
			return err
		}
	}
	return b.TransferLeadership(ctx, heir.ID)
}

// heirs returns the other live voters, rotated by first, followed by the live learners.
func (c *Cluster) heirs(first int) []raft.Peer {
	s, self := c.session(), string(c.Self().ID)
	var voters, learners []raft.Peer
	for _, p := range c.decider().Configuration() {
		switch {
		case s == nil || p.ID == self || !s.gossip.Alive(p.ID):
		case p.Voter:
			voters = append(voters, p)
		default:
			learners = append(learners, p)
		}
	}

	if len(voters) > 0 {
		first %= len(voters)
		voters = slices.Concat(voters[first:], voters[:first])
	}
	return append(voters, learners...)
}
