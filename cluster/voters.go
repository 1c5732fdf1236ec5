package cluster

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/keyspace"
	"github.com/minictl/minictl/cluster/node"
	"github.com/minictl/minictl/cluster/raft"
	"github.com/minictl/minictl/cluster/rpc"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/voters"
)

// voterGroup returns the manager of b's voters, with liveness as session s sees it. s may be nil. ok is false for an
// external store.
func (c *Cluster) voterGroup(b backend, s *session) (g voters.Group, ok bool) {
	q, ok := b.(voters.Quorum)
	alive := func(id string) bool { return s != nil && s.gossip.Alive(id) }
	return voters.Group{Quorum: q, Self: string(c.Self().ID), Alive: alive, Log: c.log}, ok
}

// keepVoters reconciles raft's configuration with the members while this host leads.
func (c *Cluster) keepVoters(ctx context.Context) {
	everySecond(ctx, func() (done bool) {
		b, s := c.replica(), c.session()
		g, ok := c.voterGroup(b, s)
		if !ok || s == nil || c.leaving.Load() || !leads(b) {
			return false
		}

		pairs, _, err := b.Range(ctx, keyspace.NodePrefix, false)
		if err != nil {
			c.log.Warn("cannot read the node table", "err", err)
			return false
		}
		g.Reconcile(ctx, node.DecodeAll(pairs, c.log))
		return false
	})
}

// watchRoles reports changes of raft's configuration as member changes. No other event accompanies them.
func (c *Cluster) watchRoles(ctx context.Context) {
	was := peersOf(c.replica())
	everySecond(ctx, func() (done bool) {
		is := peersOf(c.replica())
		if !slices.Equal(was, is) {
			c.presence.NotifyMembers()
		}
		was = is
		return false
	})
}

// onLeader runs do if this host leads, and otherwise forwards the named call to the leader.
func (c *Cluster) onLeader(
	ctx context.Context, name string, r memberRequest, do func(context.Context, NodeID) (appliedBody, error),
) (appliedBody, error) {
	b := c.replica()
	if leads(b) {
		reply, err := do(ctx, r.ID)
		if err != nil && !leads(b) {
			err = fmt.Errorf("change the cluster's members: the leader changes: %w: %w", err, errdefs.ErrUnavailable)
		}
		return reply, err
	}

	leader, ok := leaderOf(b)
	s := c.session()
	if !ok || s == nil || r.Forwarded || NodeID(leader) == c.Self().ID {
		return appliedBody{}, fmt.Errorf("change the cluster's members: no leader answers: %w", errdefs.ErrUnavailable)
	}
	return rpc.Call[memberRequest, appliedBody](ctx, s.client, leader, name, memberRequest{ID: r.ID, Forwarded: true}, true)
}

// addLearner adds an admitted node to raft and returns the index it must reach to be up to date.
func (c *Cluster) addLearner(ctx context.Context, id NodeID) (appliedBody, error) {
	b := c.replica()
	if _, ok, err := store.Get(ctx, b, node.Key(id), false); err != nil {
		return appliedBody{}, err
	} else if !ok {
		return appliedBody{}, fmt.Errorf("node %s has not been admitted: %w", id, errdefs.ErrFailedPrecondition)
	}

	// Raft dials the node at once, so its address must be in the node table.
	if err := (peers{c}).awaitNode(ctx, string(id)); err != nil {
		return appliedBody{}, err
	}
	if q, ok := b.(voters.Quorum); ok {
		if err := q.AddLearner(ctx, string(id)); err != nil {
			return appliedBody{}, err
		}
	}
	return appliedBody{Index: b.AppliedIndex()}, nil
}

// removePeer drops a node from raft. It pings the other voters, because gossip may not have noticed a failure yet.
func (c *Cluster) removePeer(ctx context.Context, id NodeID) (appliedBody, error) {
	b, s := c.replica(), c.session()
	var err error
	if g, ok := c.voterGroup(b, s); ok {
		err = g.Remove(ctx, string(id), func(voter string) bool {
			return s == nil || s.gossip.Alive(voter) && c.ping(ctx, s.client, voter)
		})
	}
	return appliedBody{Index: b.AppliedIndex()}, err
}

// pingTimeout is how long a voter has to answer before it is demoted during a removal. One that was merely busy is
// promoted again soon.
const pingTimeout = time.Second

// ping reports whether a member responds within pingTimeout.
func (c *Cluster) ping(ctx context.Context, client *rpc.Client, id string) bool {
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	_, err := rpc.Call[appliedBody, appliedBody](ctx, client, id, callApplied, appliedBody{}, true)
	return err == nil
}

func (c *Cluster) isPeer(id NodeID) bool {
	for _, p := range peersOf(c.replica()) {
		if p.ID == string(id) {
			return true
		}
	}
	return false
}

func (c *Cluster) isVoter(id NodeID) bool {
	return slices.Contains(peersOf(c.replica()), raft.Peer{ID: string(id), Voter: true})
}
