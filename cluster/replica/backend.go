package replica

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/authz"
	"github.com/minictl/minictl/cluster/data/local"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/connqueue"
	"github.com/minictl/minictl/cluster/network/peers"
	"github.com/minictl/minictl/cluster/network/transport"
	"github.com/minictl/minictl/cluster/replica/feed"
	"github.com/minictl/minictl/cluster/replica/voters"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/raft"
)

// Backend is this host's copy of the store, fed by raft, by an external store or by a manager.
type Backend interface {
	store.Store
	AppliedIndex() uint64
	WaitApplied(ctx context.Context, index uint64) error
	Usable() error // returns why the backend cannot be used, or nil
	Close() error
}

// Quorum is implemented by a backend whose members elect a leader.
type Quorum interface {
	Leader() (id string, ok bool)
	IsLeader() bool
	LastLeader() string
	LastContact() time.Time
	Term() uint64
	LeaderState() raft.LeaderState
	Configuration() []raft.Peer
	Unapplied() uint64 // how many log entries were received but not applied
	Err() error
}

// The optional interfaces of a backend.
var (
	_ Quorum        = (*raft.Backend)(nil)
	_ voters.Quorum = (*raft.Backend)(nil)
	_ authz.Leader  = (*raft.Backend)(nil)
	_ authz.Leader  = (*externalBackend)(nil)
	_ Quorum        = (*feed.Follower)(nil)
)

// leaderOf returns b's leader and whether it has one. An external store counts as a nameless leader while it is usable.
func leaderOf(b Backend) (id string, ok bool) {
	if q, ok := b.(Quorum); ok && !closed(b) {
		return q.Leader()
	}
	return "", b.Usable() == nil
}

func closed(b Backend) bool { return errors.Is(b.Usable(), store.ErrClosed) }

// leads reports whether this host performs the leader's duties. With an external store every host does.
func leads(b Backend) bool {
	q, ok := b.(Quorum)
	return !ok || q.IsLeader()
}

// leaderState returns how likely b is to answer a request now.
func leaderState(b Backend) raft.LeaderState {
	if q, ok := b.(Quorum); ok && !closed(b) {
		return q.LeaderState()
	}
	if b.Usable() != nil {
		return raft.LeaderNone
	}
	return raft.LeaderReachable
}

// termOf returns raft's term, or 0 with an external store.
func termOf(b Backend) uint64 {
	if q, ok := b.(Quorum); ok {
		return q.Term()
	}
	return 0
}

// peersOf returns b's voters and learners. An external store has none.
func peersOf(b Backend) []raft.Peer {
	if q, ok := b.(Quorum); ok {
		return q.Configuration()
	}
	return nil
}

func isVoter(b Backend, id node.ID) bool {
	return slices.Contains(peersOf(b), raft.Peer{ID: string(id), Voter: true})
}

// streams connects raft to other hosts. It exists in a cluster of one too, so that Init need not reopen the local store.
type streams struct {
	local    *local.Host
	peers    *peers.Peers
	redial   func(node.ID) // has a member's transactions compared anew, since it may have restarted from another disk
	incoming *connqueue.Listener
}

// Dial implements raft.StreamLayer.
func (s *streams) Dial(ctx context.Context, id string) (net.Conn, error) {
	s.redial(node.ID(id))
	sess := s.peers.Session()
	if sess == nil {
		return nil, fmt.Errorf("dial node %s: this host is alone: %w", id, errdefs.ErrUnavailable)
	}
	if s.local.IsWorker(node.ID(id)) {
		return nil, fmt.Errorf("dial node %s: it is a worker: %w", id, errdefs.ErrPermissionDenied)
	}
	return sess.Transport.Dial(ctx, id, transport.Raft)
}

// Listener implements raft.StreamLayer.
func (s *streams) Listener() net.Listener { return s.incoming }

// AcceptRaft passes raft connections to the current backend. It accepts only managers, as raft trusts all its input.
func (rep *LocalStore) AcceptRaft(l net.Listener) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		rep.mu.Lock()
		s := rep.streams
		rep.mu.Unlock()
		if !rep.local.IsManager(node.ID(conn.(*transport.Conn).Peer)) || s.incoming.Deliver(context.Background(), conn) != nil {
			conn.Close()
		}
	}
}
