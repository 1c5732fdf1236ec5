// Package voters manages raft's configuration: which members replicate the store, which of them vote, and which one
// leads when the leader goes away. plan.go holds the pure planners, and Group applies their steps.
package voters

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/store/raft"
	"github.com/minictl/minictl/runtime/wait"
)

const (
	changeTimeout = 2 * time.Second        // bounds one configuration change
	retryPause    = 200 * time.Millisecond // between rounds of StepDown
)

// transferTimeout bounds the transfer to one successor, which may be busy, lagging or dead.
const transferTimeout = 2 * time.Second

// Quorum is a consensus group whose configuration can be changed. Changes succeed only on the leader.
type Quorum interface {
	IsLeader() bool
	Configuration() []raft.Peer
	AddLearner(ctx context.Context, id string) error
	Promote(ctx context.Context, id string) error
	Demote(ctx context.Context, id string) error
	RemoveNode(ctx context.Context, id string) error
	TransferLeadership(ctx context.Context, id string) error
}

// Group changes a Quorum from one of its members. It has no state of its own.
type Group struct {
	Quorum Quorum
	Self   string // this host's node ID
	Alive  func(id string) bool
	Log    *slog.Logger

	DialsOut func(id string) bool // reports whether a host accepts no connections, as behind NAT, and only dials out
}

// Reconcile takes one step toward the configuration that nodes, the store's managers, calls for. The leader calls it
// periodically, so failures are only logged.
func (g Group) Reconcile(ctx context.Context, nodes map[node.ID]node.Node) {
	if err := g.reconcilePeers(ctx, nodes); err != nil {
		g.Log.Warn("cannot change raft's peers", "err", err)
	}

	peers := witnessesFirst(dialableFirst(g.Quorum.Configuration(), g.DialsOut), nodes)
	// Hosts that only dial out give their votes up to hosts that can be dialled. A witness is exempt: it runs no
	// containers, and exists only to vote.
	remote := func(id string) bool { return g.DialsOut(id) && !nodes[node.ID(id)].Witness }

	promote, demote := planDialable(g.Self, peers, g.Alive, remote)
	if err := g.changeVoter(ctx, promote, demote); err != nil {
		g.Log.Warn("cannot change the voters", "promote", promote, "demote", demote, "err", err)
	}
}

func (g Group) reconcilePeers(ctx context.Context, nodes map[node.ID]node.Node) error {
	if _, here := nodes[node.ID(g.Self)]; !here {
		return nil // a leader that is being dropped, or that has not applied the node records yet
	}

	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()

	switch add, drop := planPeers(g.Self, nodes, g.Quorum.Configuration(), g.Alive); {
	case add != "":
		if err := g.Quorum.AddLearner(ctx, add); err != nil {
			return fmt.Errorf("add node %s to raft: %w", add, err)
		}
		g.Log.Info("added a member back to raft", "node", add, "name", nodes[node.ID(add)].Name)
	case drop != "":
		if err := g.Quorum.RemoveNode(ctx, drop); err != nil {
			return fmt.Errorf("drop node %s from raft: %w", drop, err)
		}
		g.Log.Info("dropped a non-member from raft", "node", drop)
	}
	return nil
}

// changeVoter makes a voter of the first candidate in promote for which that succeeds. Otherwise it makes demote, if
// set, a learner: a peer that replicates without a vote.
func (g Group) changeVoter(ctx context.Context, promote []string, demote string) error {
	var errs []error
	for _, id := range promote { // a lagging learner must not block the other candidates
		call, cancel := context.WithTimeout(ctx, changeTimeout)
		err := g.Quorum.Promote(call, id)
		cancel()
		if err == nil {
			g.Log.Info("promoted node to voter", "node", id)
			return nil
		}
		errs = append(errs, err)
	}

	if demote != "" {
		ctx, cancel := context.WithTimeout(ctx, changeTimeout)
		defer cancel()
		if err := g.Quorum.Demote(ctx, demote); err != nil {
			return err
		}
		g.Log.Info("demoted node to learner", "node", demote)
	}
	return errors.Join(errs...)
}

// Remove drops a peer. It first demotes the other voters for which responds returns false, because the live voters
// that remain might otherwise be a minority.
func (g Group) Remove(ctx context.Context, id string, responds func(id string) bool) error {
	for _, p := range g.Quorum.Configuration() {
		if !p.Voter || p.ID == id || p.ID == g.Self || responds(p.ID) {
			continue
		}
		if err := g.Quorum.Demote(ctx, p.ID); err != nil {
			return err
		}
	}
	return g.Quorum.RemoveNode(ctx, id)
}

// HandOver transfers leadership to another live voter, if there is one, which saves an election timeout. It does
// nothing on a follower.
func (g Group) HandOver(ctx context.Context) {
	if !g.Quorum.IsLeader() {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()

	for _, p := range g.Successors(0) {
		if !p.Voter { // the voters come first, so none is left
			return
		}
		err := g.Quorum.TransferLeadership(ctx, p.ID)
		if err == nil {
			return
		}
		g.Log.Debug("leadership transfer failed", "node", p.ID, "err", err)
	}
}

// LeadNearby has a leader that only dials out hand over to a live voter that can be dialled. It reports whether there was one to try.
func (g Group) LeadNearby(ctx context.Context) (tried bool) {
	next := g.Successors(0)
	if !g.DialsOut(g.Self) || len(next) == 0 || !next[0].Voter || g.DialsOut(next[0].ID) {
		return false
	}

	if err := g.transferTo(ctx, next[0]); err != nil {
		g.Log.Debug("leadership transfer failed", "node", next[0].ID, "err", err)
	}
	return true
}

// StepDown makes another live member the leader, promoting it if needed, so that this host can leave. It tries the
// successors in rotating order until ctx ends. Reconcile later undoes needless promotions.
func (g Group) StepDown(ctx context.Context) error {
	for first := 0; ; first++ {
		successors := g.Successors(first)
		if len(successors) == 0 {
			return fmt.Errorf("no live member can take over: %w", errdefs.ErrUnavailable)
		}

		var err error
		for _, next := range successors {
			if ctx.Err() != nil {
				return errors.Join(err, ctx.Err())
			}
			if err = g.transferTo(ctx, next); err == nil || !g.Quorum.IsLeader() {
				return nil
			}
			g.Log.Debug("leadership transfer failed", "node", next.ID, "err", err)
		}

		if !wait.Sleep(ctx, retryPause) {
			return err
		}
	}
}

func (g Group) transferTo(ctx context.Context, next raft.Peer) error {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	if !next.Voter {
		if err := g.Quorum.Promote(ctx, next.ID); err != nil {
			return err
		}
	}
	return g.Quorum.TransferLeadership(ctx, next.ID)
}

// Successors returns the other live voters, rotated by first, followed by the live learners. Before the rotation, those
// that can be dialled come first.
func (g Group) Successors(first int) []raft.Peer {
	var voters, learners []raft.Peer
	for _, p := range dialableFirst(g.Quorum.Configuration(), g.DialsOut) {
		switch {
		case p.ID == g.Self || !g.Alive(p.ID):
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
