package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/keyspace"
	"github.com/minictl/minictl/cluster/local"
	"github.com/minictl/minictl/cluster/node"
	"github.com/minictl/minictl/cluster/peers"
	"github.com/minictl/minictl/cluster/presence"
	"github.com/minictl/minictl/cluster/replica"
	"github.com/minictl/minictl/cluster/rpc"
	"github.com/minictl/minictl/cluster/store"
)

// roster keeps the node table and raft's configuration in line with the store, and says who is a member.
type roster struct {
	log      *slog.Logger
	ops      *operations
	local    *local.Host
	peers    *peers.Peers
	replica  *replica.Replica
	store    store.Store
	presence *presence.Replicator
}

// dropDelay is how long the connections of a node outlive its membership.
const dropDelay = time.Second

// watchNodes keeps the node table in sync with the store.
func (ro *roster) watchNodes(batches <-chan []store.Event) {
	for range batches {
		// The table is small, so reread it rather than track changes.
		pairs, _, err := ro.store.Range(ro.ops.ctx, keyspace.NodePrefix, false)
		if err != nil {
			continue
		}
		ro.setNodes(pairs)
	}
}

func (ro *roster) setNodes(pairs []store.Pair) {
	old, next, changed := ro.local.SetNodes(node.DecodeAll(pairs, ro.log))
	if !changed {
		return
	}

	for id := range old {
		if _, here := next[id]; !here {
			ro.dropLater(id)
		}
	}
	ro.presence.NodesChanged(ro.ops.ctx, old, next)
}

// dropLater closes a removed node's connections. The delay lets it receive the reply to its own request to leave.
func (ro *roster) dropLater(id NodeID) {
	ro.ops.spawn(func(ctx context.Context) {
		select {
		case <-time.After(dropDelay):
		case <-ctx.Done():
			return
		}
		if _, here := ro.local.Known()[id]; here {
			return // it has joined again
		}
		if s := ro.peers.Session(); s != nil {
			s.Transport.Drop(string(id))
		}
	})
}

// authorizeWait bounds the search for an unknown node.
const authorizeWait = time.Second

// authorize returns an error unless a node is a member.
func (ro *roster) authorize(ctx context.Context, id NodeID) error {
	ctx, cancel := context.WithTimeout(ctx, authorizeWait)
	defer cancel()

	if _, ok := ro.local.Node(id); !ok {
		ro.askMembers(ctx, id)
	}
	return ro.local.AwaitMember(ctx, id)
}

// askMembers asks the known members whether id is a member. The current leader may have joined while this host was
// down, and cannot update the local replica until it is authorized. With a known leader the replica is authoritative
// and nobody is asked.
//
// Members are asked even if gossip considers them down, because the gossip key may have been rotated.
func (ro *roster) askMembers(ctx context.Context, id NodeID) {
	s, self := ro.peers.Session(), ro.local.Self().ID
	if _, led := ro.replica.Leader(); led || s == nil || ro.local.State().Store != "" {
		return
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	var asked sync.WaitGroup
	var first sync.Once
	for _, n := range ro.local.Known() {
		if n.ID == self {
			continue
		}

		asked.Go(func() {
			pairs, err := replica.AskNodes(ctx, s.Client(), n.ID)
			if err != nil {
				ro.log.Debug("cannot fetch a member's node table", "node", n.ID, "err", err)
				return
			}
			if _, here := node.DecodeAll(pairs, ro.log)[id]; here {
				first.Do(func() {
					cancel() // one is enough
					ro.log.Info("learned of a member that joined while this host was down", "node", id, "by", n.ID)
					ro.setNodes(pairs)
				})
			}
		})
	}
	asked.Wait()
}

// serveMet returns once this host considers the caller alive. From then on Publish waits for the caller's
// acknowledgement.
func (ro *roster) serveMet(ctx context.Context, _ struct{}) (struct{}, error) {
	s, id := ro.peers.Session(), rpc.Peer(ctx)
	if s == nil {
		return struct{}{}, fmt.Errorf("meet node %s: this host is not listening: %w", id, errdefs.ErrUnavailable)
	}
	if err := ro.authorize(ctx, NodeID(id)); err != nil {
		return struct{}{}, err
	}
	return struct{}{}, s.Gossip.Await(ctx, id)
}

// keepVoters reconciles raft's configuration with the members while this host leads.
func (ro *roster) keepVoters(ctx context.Context) {
	everySecond(ctx, func() (done bool) {
		ro.replica.ReconcileVoters(ctx)
		return false
	})
}

// watchRoles reports changes of raft's configuration as member changes. No other event accompanies them.
func (ro *roster) watchRoles(ctx context.Context) {
	was := ro.replica.Configuration()
	everySecond(ctx, func() (done bool) {
		is := ro.replica.Configuration()
		if !slices.Equal(was, is) {
			ro.presence.NotifyMembers()
		}
		was = is
		return false
	})
}

// ensureMember finishes an interrupted join by asking to be added to raft until this host is a peer.
func (ro *roster) ensureMember(ctx context.Context) {
	if ro.local.State().Store != "" {
		return
	}

	self := ro.local.Self().ID
	everySecond(ctx, func() (done bool) {
		if ro.local.Self().ID != self || ro.replica.IsPeer(self) {
			return true
		}
		s, live := ro.peers.Session(), ro.peers.Live()
		if s == nil || len(live) == 0 {
			return false
		}
		call, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		if _, err := replica.AskLearner(call, s.Client(), live[0].ID, self); err != nil {
			ro.log.Debug("not a raft peer yet", "err", err)
		}
		return false
	})
}
