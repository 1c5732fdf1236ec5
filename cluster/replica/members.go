package replica

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/local"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/peers"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/replica/voters"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/runtime/wait"
)

// Members adds hosts to raft, removes them, and chooses which of them vote.
type Members struct {
	log     *slog.Logger
	local   *local.Host
	peers   *peers.Peers
	store   store.Store
	backend func() Backend // the current one
	leads   func() bool

	keepLead     wait.Period // while it lasts, ReconcileVoters does not hand leadership over
	votersPaused atomic.Bool
	workersLeft  atomic.Uint64
}

// Voters returns the Group that changes the current backend's voters. ok is false for an external store.
func (m *Members) Voters() (g voters.Group, ok bool) {
	return m.voterGroup(m.backend(), m.peers.Session())
}

// voterGroup returns the Group that changes b's voters. s holds the connections to the other members, and tells which
// are alive. s may be nil. ok is false for an external store.
func (m *Members) voterGroup(b Backend, s *peers.Session) (g voters.Group, ok bool) {
	q, ok := b.(voters.Quorum)
	alive := func(id string) bool { return s != nil && s.Alive(id) }
	dialsOut := func(id string) bool { n, _ := m.local.Node(node.ID(id)); return n.DialOut }
	return voters.Group{Quorum: q, Self: string(m.local.Self().ID), Alive: alive, DialsOut: dialsOut, Log: m.log}, ok
}

// ReconcileVoters takes one step toward the configuration that the members call for, if this host leads.
func (m *Members) ReconcileVoters(ctx context.Context) {
	b, s := m.backend(), m.peers.Session()
	g, ok := m.voterGroup(b, s)
	if !ok || s == nil || m.votersPaused.Load() || !m.leads() {
		m.keepLead.Begin(settleTime) // restarted on every call, so it runs from when this host begins to lead
		return
	}

	pairs, _, err := b.Range(ctx, keyspace.NodePrefix, false)
	if err != nil {
		m.log.Warn("cannot read the node table", "err", err)
		return
	}
	managers := node.DecodeAll(pairs, m.log)
	maps.DeleteFunc(managers, func(_ node.ID, n node.Node) bool { return n.IsWorker() })
	g.Reconcile(ctx, managers)

	// If other hosts cannot dial this leader, as behind NAT, LeadNearby hands over to a voter that they can dial.
	if !m.keepLead.Lasts() && g.LeadNearby(ctx) {
		m.keepLead.Begin(handOverPause)
	}
}

const (
	settleTime    = 15 * time.Second // before a new leader hands over: its predecessor may be on its way out
	handOverPause = time.Minute      // after a failed attempt, since writes wait during each
)

// PauseVoters keeps ReconcileVoters from undoing what a leaving host does, until resume is called.
func (m *Members) PauseVoters() (resume func()) {
	m.votersPaused.Store(true)
	return func() { m.votersPaused.Store(false) }
}

// RemovePeer drops a node from raft.
func (m *Members) RemovePeer(ctx context.Context, id node.ID) error {
	_, err := m.onLeader(ctx, callRemove, memberRequest{ID: id}, m.removePeer)
	return err
}

// RemoveNode drops a node from raft, and then from the store.
func (m *Members) RemoveNode(ctx context.Context, id node.ID) error {
	// A worker is not in raft, and RemovePeer would needlessly demote the voters that are slow to answer.
	if !m.local.IsWorker(id) {
		if err := m.RemovePeer(ctx, id); err != nil {
			return err
		}
	}
	return node.Remove(ctx, m.store, id)
}

// serveForget drops a node that is leaving or failed to join. A host may ask only for itself.
func (m *Members) serveForget(ctx context.Context, r memberRequest) (appliedBody, error) {
	if peer := rpc.Peer(ctx); peer != r.ID {
		return appliedBody{}, fmt.Errorf("node %s may not remove node %s: %w", peer, r.ID, errdefs.ErrPermissionDenied)
	}

	if m.local.IsWorker(r.ID) {
		// Detach from the caller, so that hanging up cannot raise workersLeft before the removal commits. Count even
		// after an error, because the removal may have committed anyway.
		detached, cancel := context.WithTimeout(context.WithoutCancel(ctx), forgetTimeout)
		defer cancel()
		defer m.workersLeft.Add(1)
		ctx = detached
	}
	return appliedBody{}, m.RemoveNode(ctx, r.ID)
}

// forgetTimeout bounds the removal of a worker that has asked for it.
const forgetTimeout = 10 * time.Second

// WorkersLeft returns a number that grows whenever a worker may have left through this host. Such a worker still knows
// the gossip key, so the caller then rotates that key.
func (m *Members) WorkersLeft() uint64 { return m.workersLeft.Load() }

// onLeader runs do if this host leads, and otherwise forwards the call to the leader.
func (m *Members) onLeader(
	ctx context.Context, call rpc.Call[memberRequest, appliedBody], r memberRequest,
	do func(context.Context, node.ID) (appliedBody, error),
) (appliedBody, error) {
	b := m.backend()
	if leads(b) {
		reply, err := do(ctx, r.ID)
		if err != nil && !leads(b) { // not wrapped: only one class reaches the caller, who must retry
			err = fmt.Errorf("change the cluster's members: the leader changes: %s: %w", err.Error(), errdefs.ErrUnavailable)
		}
		return reply, err
	}

	leader, ok := leaderOf(b)
	s := m.peers.Session()
	if !ok || s == nil || r.Forwarded || node.ID(leader) == m.local.Self().ID {
		return appliedBody{}, fmt.Errorf("change the cluster's members: no leader answers: %w", errdefs.ErrUnavailable)
	}
	return call.Do(ctx, s, node.ID(leader), memberRequest{ID: r.ID, Forwarded: true})
}

// addLearner adds an admitted node to raft and returns the index it must reach to be up to date.
func (m *Members) addLearner(ctx context.Context, id node.ID) (appliedBody, error) {
	b := m.backend()
	var n node.Node
	if _, err := store.GetJSON(ctx, b, node.Key(id), true, &n); err != nil { // fresh: a new leader may not have applied it yet
		return appliedBody{}, err
	}
	if n.ID != id || n.IsWorker() {
		return appliedBody{}, fmt.Errorf("node %s has not been admitted as a manager: %w", id, errdefs.ErrFailedPrecondition)
	}

	// Raft dials the node at once, so its address must be in the node table.
	if err := m.local.AwaitMember(ctx, id); err != nil {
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
func (m *Members) removePeer(ctx context.Context, id node.ID) (appliedBody, error) {
	b, s := m.backend(), m.peers.Session()
	var err error
	if g, ok := m.voterGroup(b, s); ok {
		err = g.Remove(ctx, string(id), func(voter string) bool {
			return s == nil || s.Alive(voter) && m.ping(ctx, s, voter)
		})
	}
	return appliedBody{Index: b.AppliedIndex()}, err
}

// pingTimeout is how long a voter has to answer before it is demoted during a removal. One that was merely busy is
// promoted again soon.
const pingTimeout = time.Second

// ping reports whether a member responds within pingTimeout.
func (m *Members) ping(ctx context.Context, client rpc.Sender, id string) bool {
	ctx, cancel := context.WithTimeout(ctx, m.peers.ScaleTimeoutFor(node.ID(id), pingTimeout))
	defer cancel()
	_, err := callApplied.Do(ctx, client, node.ID(id), appliedBody{}) // asks for its applied index; any answer will do
	return err == nil
}
