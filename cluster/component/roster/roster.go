// Package roster maintains who is a member. The store has one record for each node, and every host keeps a copy of these
// records, the node table, by which it authorizes connections. Roster updates the table from the store, and Announcer
// writes this host's own record to the store.
package roster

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

	"github.com/minictl/minictl/cluster/component/core"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/peers"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/replica"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/runtime/wait"
)

// An epoch is a generation of the cluster's store. A new one starts when a host takes the cluster over after a lost
// quorum, or restores a backup. Revisions are comparable only within one epoch.
//
// The control port carries the calls, raft and gossip between members. A session is one opening of that port. Endpoint
// records are the names and addresses of containers on the cluster's networks, which the hosts share with each other.

const (
	// disconnectDelay is how long the connections of a removed node stay open.
	disconnectDelay = time.Second
	// lookupTimeout bounds the search for an unknown node, and a Refresh.
	lookupTimeout = time.Second
	// maxManagersAsked is how many managers a Refresh asks. Any manager that is up to date will do, and without a leader all
	// hosts may ask at once.
	maxManagersAsked = 5
)

// callAwaitAlive returns once the receiver considers the caller alive.
var callAwaitAlive = rpc.Call[struct{}, struct{}]{Name: "met", Callers: rpc.Members, Idempotent: true}

// Roster keeps the node table in line with the store, and says who is a member.
type Roster struct {
	env     *core.Env
	lookups singleflight.Group // keyed by node ID
}

// New returns a Roster. The caller starts its Watch methods.
func New(env *core.Env) *Roster { return &Roster{env: env} }

// Handlers returns the calls that the Roster serves to members.
func (r *Roster) Handlers() rpc.Handlers {
	return rpc.Handlers{callAwaitAlive.Handle(r.serveAwaitAlive)}
}

// WatchNodes updates the node table whenever a node record changes in the store.
func (r *Roster) WatchNodes(batches <-chan []store.Event) {
	for range batches {
		epoch := r.env.Local.State().Epoch
		backend := r.env.LocalStore.Backend()

		// The table is small, so reread it rather than track changes.
		pairs, revision, err := backend.Range(r.env.Ops.Context(), keyspace.NodePrefix, store.ReadLocal)
		if err != nil {
			continue
		}
		// A recovery closes the backend before it starts a new epoch, in which the old revisions mean nothing.
		if errors.Is(backend.Usable(), store.ErrClosed) {
			continue
		}
		r.SetNodes(epoch, replica.Nodes{Pairs: pairs, Rev: revision})
	}
}

// SetNodes adopts a node table that was read in epoch. It revokes the access of removed and demoted nodes at once.
func (r *Roster) SetNodes(epoch string, table replica.Nodes) {
	oldNodes, newNodes, changed := r.env.Local.SetNodes(node.DecodeAll(table.Pairs, r.env.Log), epoch, table.Rev)
	if !changed {
		return
	}

	for id, oldRecord := range oldNodes {
		newRecord, isMember := newNodes[id]
		switch {
		case !isMember:
			r.env.Peers.Revoke(id)
			r.env.Ops.Go(func(ctx context.Context) { r.disconnectRemoved(ctx, id) })
		case newRecord.IsWorker() && !oldRecord.IsWorker():
			r.env.Peers.Revoke(id)
		}
	}
	r.env.Endpoints.NodesChanged(r.env.Ops.Context(), oldNodes, newNodes)
}

// disconnectRemoved closes a removed node's connections.
func (r *Roster) disconnectRemoved(ctx context.Context, id node.ID) {
	// Let the node receive the reply to its own request to leave.
	if !wait.Sleep(ctx, disconnectDelay) {
		return
	}
	if _, joinedAgain := r.env.Local.Known()[id]; joinedAgain {
		return
	}
	if session := r.env.Peers.Session(); session != nil {
		session.Transport.Drop(string(id))
	}
}

// Authorize returns an error unless a node is a member. It waits briefly for the record of an unknown node.
func (r *Roster) Authorize(ctx context.Context, id node.ID) error {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()

	if _, known := r.env.Local.Node(id); !known {
		// With a leader, the local store is authoritative. Without one, the managers may know more.
		if _, hasLeader := r.env.LocalStore.Leader(); !hasLeader {
			r.lookUp(ctx, id)
		}
	}
	return r.env.Local.AwaitMember(ctx, id)
}

// lookUp asks the managers about an unknown node, once for all the connections that the node has just opened.
func (r *Roster) lookUp(ctx context.Context, id node.ID) {
	hasNode := func(nodes map[node.ID]node.Node) bool {
		_, found := nodes[id]
		return found
	}
	_, _, _ = r.lookups.Do(string(id), func() (any, error) {
		r.Refresh(ctx, hasNode)
		return nil, nil
	})
}

// Refresh asks some managers for their node tables, and adopts each newer table until isSufficient accepts one.
//
// A host cannot always wait for the store: the current leader may have joined or been promoted while this host was down,
// and cannot update the local store until this host authorizes it.
func (r *Roster) Refresh(ctx context.Context, isSufficient func(map[node.ID]node.Node) bool) {
	session := r.env.Peers.Session()
	state := r.env.Local.State()
	if session == nil || r.env.UsesExternalStore() {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()

	var requests sync.WaitGroup
	for _, manager := range r.pickManagers() {
		requests.Go(func() {
			table, err := replica.AskNodes(ctx, session, manager, state.NodesRev)
			if err != nil || table.Rev <= state.NodesRev {
				return
			}
			if err := r.env.LocalStore.Histories.Agrees(ctx, manager); err != nil {
				return // the manager's history of the store may differ from this host's
			}
			if r.env.Peers.Session() != session {
				return // the control port was reopened, perhaps in another epoch
			}

			r.SetNodes(state.Epoch, table)
			if isSufficient(r.env.Local.Known()) {
				cancel()
			}
		})
	}
	requests.Wait()
}

// pickManagers returns up to maxManagersAsked random managers, preferring live ones.
func (r *Roster) pickManagers() []node.ID {
	managers := r.env.Local.Managers()
	rand.Shuffle(len(managers), func(i, j int) { managers[i], managers[j] = managers[j], managers[i] })

	var alive, down []node.ID
	for _, id := range managers {
		if r.env.Peers.Alive(id) {
			alive = append(alive, id)
		} else {
			down = append(down, id)
		}
	}
	// A manager may only seem down because the gossip key has been rotated, so such managers fill the remaining places.
	return slices.Concat(alive, down)[:min(len(managers), maxManagersAsked)]
}

// AwaitSeenAlive waits until the members consider this host alive, so that they include it when they next publish endpoint
// records. Slow members are skipped; their records arrive by gossip.
func (r *Roster) AwaitSeenAlive(ctx context.Context, session *peers.Session, members []node.Node) {
	ctx, cancel := context.WithTimeout(ctx, core.CallTimeout)
	defer cancel()
	if _, err := callAwaitAlive.DoAll(ctx, session, members, struct{}{}); err != nil {
		r.env.Log.Debug("a member does not see this host yet", "err", err)
	}
}

// serveAwaitAlive returns once this host considers the caller alive. From then on, this host waits for the caller's
// acknowledgement when it publishes endpoint records.
func (r *Roster) serveAwaitAlive(ctx context.Context, _ struct{}) (struct{}, error) {
	caller := rpc.Peer(ctx)
	if r.env.Peers.Session() == nil {
		return struct{}{}, fmt.Errorf("meet node %s: this host is not listening: %w", caller, errdefs.ErrUnavailable)
	}
	if err := r.Authorize(ctx, caller); err != nil {
		return struct{}{}, err
	}
	return struct{}{}, r.env.Peers.Liveness.Await(ctx, caller)
}

// WatchVoters reports changes of raft's configuration to the daemon as member changes. It polls, because no event
// accompanies these changes.
func (r *Roster) WatchVoters(ctx context.Context) {
	previous := r.env.LocalStore.Configuration()
	for range wait.Every(ctx, time.Second) {
		current := r.env.LocalStore.Configuration()
		if !slices.Equal(previous, current) {
			r.env.Endpoints.NotifyMembers()
		}
		previous = current
	}
}

// EnsureRaftPeer finishes a manager's interrupted join: it asks to be added to raft until this host is a peer.
func (r *Roster) EnsureRaftPeer(ctx context.Context) {
	if r.env.UsesExternalStore() {
		return
	}

	self := r.env.Local.Self().ID
	core.EverySecond(ctx, func() (done bool) {
		hasLeft := r.env.Local.Self().ID != self // a host gets a new ID when it leaves
		if hasLeft || r.env.UsesFeed() || r.env.LocalStore.IsPeer(self) {
			return true
		}

		session := r.env.Peers.Session()
		managers := r.env.Peers.LiveManagers()
		if session == nil || len(managers) == 0 {
			return false
		}

		ctx, cancel := context.WithTimeout(ctx, core.CallTimeout)
		defer cancel()
		if _, err := replica.AskLearner(ctx, session, managers[0].ID, self); err != nil {
			r.env.Log.Debug("not a raft peer yet", "err", err)
		}
		return false
	})
}
