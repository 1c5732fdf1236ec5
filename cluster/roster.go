package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"golang.org/x/sync/singleflight"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/replica"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/runtime/wait"
)

// roster keeps the node table and raft's configuration in line with the store, and says who is a member.
type roster struct {
	*layers

	seeking singleflight.Group // by node
}

// dropDelay is how long the connections of a node outlive its membership.
const dropDelay = time.Second

// watchNodes keeps the node table in sync with the store.
func (ro *roster) watchNodes(batches <-chan []store.Event) {
	for range batches {
		// The table is small, so reread it rather than track changes.
		// A backend is closed before the epoch changes, and its revisions mean nothing in the next.
		epoch, b := ro.local.State().Epoch, ro.replica.Backend()
		if pairs, rev, err := b.Range(ro.ops.ctx, keyspace.NodePrefix, false); err == nil && !errors.Is(b.Usable(), store.ErrClosed) {
			ro.setNodes(epoch, replica.Nodes{Pairs: pairs, Rev: rev})
		}
	}
}

// setNodes adopts a node table, and takes away at once what a removed or demoted node has open.
func (ro *roster) setNodes(epoch string, table replica.Nodes) {
	old, next, changed := ro.local.SetNodes(node.DecodeAll(table.Pairs, ro.log), epoch, table.Rev)
	if !changed {
		return
	}

	for id, was := range old {
		now, here := next[id]
		if !here || now.IsWorker() && !was.IsWorker() {
			ro.peers.Revoke(id)
		}
		if !here {
			ro.dropLater(id)
		}
	}
	ro.presence.NodesChanged(ro.ops.ctx, old, next)
}

// dropLater closes a removed node's connections. The delay lets it receive the reply to its own request to leave.
func (ro *roster) dropLater(id NodeID) {
	ro.ops.spawn(func(ctx context.Context) {
		if !wait.Sleep(ctx, dropDelay) {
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
		if _, led := ro.replica.Leader(); !led { // with a leader the replica is authoritative
			ro.seek(ctx, id)
		}
	}
	return ro.local.AwaitMember(ctx, id)
}

// seek asks the managers about an unknown node, once for all the connections that it has just opened.
func (ro *roster) seek(ctx context.Context, id NodeID) {
	_, _, _ = ro.seeking.Do(string(id), func() (any, error) {
		ro.refresh(ctx, func(nodes map[NodeID]Node) bool { _, here := nodes[id]; return here })
		return nil, nil
	})
}

// maxAsked is how many managers a refresh asks. Any that is up to date will do, and without a leader all hosts may ask at once.
const maxAsked = 5

// refresh adopts some managers' node tables if they are newer, until one is enough. The current leader may have joined or
// been promoted while this host was down, and cannot update the local replica until it is authorized.
//
// Those that are not alive fill the places that remain, because the gossip key may have been rotated.
func (ro *roster) refresh(ctx context.Context, enough func(map[NodeID]Node) bool) {
	s, st := ro.peers.Session(), ro.local.State()
	if s == nil || st.Store != "" {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, authorizeWait)
	defer cancel()

	managers := ro.local.Managers()
	rand.Shuffle(len(managers), func(i, j int) { managers[i], managers[j] = managers[j], managers[i] })

	down := slices.DeleteFunc(slices.Clone(managers), ro.peers.Alive)
	managers = append(slices.DeleteFunc(managers, func(id NodeID) bool { return slices.Contains(down, id) }), down...)

	var asked sync.WaitGroup
	for _, id := range managers[:min(len(managers), maxAsked)] {
		asked.Go(func() {
			table, err := replica.AskNodes(ctx, s, id, st.NodesRev)
			if err != nil {
				return
			}

			if table.Rev > st.NodesRev && ro.replica.Agrees(ctx, id) == nil && ro.peers.Session() == s { // a session has one epoch
				ro.setNodes(st.Epoch, table)
				if enough(ro.local.Known()) {
					cancel()
				}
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
	if err := ro.authorize(ctx, id); err != nil {
		return struct{}{}, err
	}
	return struct{}{}, ro.peers.Liveness.Await(ctx, id)
}

// watchVoters reports changes of raft's configuration as member changes. No other event accompanies them.
func (ro *roster) watchVoters(ctx context.Context) {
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
		if ro.local.Self().ID != self || ro.local.State().Feed || ro.replica.IsPeer(self) {
			return true
		}
		s, live := ro.peers.Session(), ro.peers.LiveManagers()
		if s == nil || len(live) == 0 {
			return false
		}
		call, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		if _, err := replica.AskLearner(call, s, live[0].ID, self); err != nil {
			ro.log.Debug("not a raft peer yet", "err", err)
		}
		return false
	})
}
