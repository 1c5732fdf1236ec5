package cluster

import (
	"context"
	"net"
	"time"

	"github.com/minictl/minictl/cluster/authz"
	"github.com/minictl/minictl/cluster/connqueue"
	"github.com/minictl/minictl/cluster/raft"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/voters"
)

// backend is this host's replica of the store, fed by raft or by an external store.
type backend interface {
	store.Store
	AppliedIndex() uint64
	WaitApplied(ctx context.Context, index uint64) error
	Usable() error
	Close() error
}

// quorum is implemented by a backend whose members elect a leader.
type quorum interface {
	Leader() (id string, ok bool)
	IsLeader() bool
	LastLeader() string
	LastContact() time.Time
	Term() uint64
	Prospect() raft.Prospect
	Configuration() []raft.Peer
	Unapplied() uint64
	Err() error
}

// The optional interfaces of a backend. Raft has all of them, and an external store has none.
var (
	_ quorum        = (*raft.Backend)(nil)
	_ voters.Quorum = (*raft.Backend)(nil)
	_ authz.Leader  = (*raft.Backend)(nil)
)

// leaderOf returns b's leader and whether it has one. An external store counts as a nameless leader while it is usable.
func leaderOf(b backend) (id string, ok bool) {
	if q, ok := b.(quorum); ok {
		return q.Leader()
	}
	return "", b.Usable() == nil
}

// leads reports whether this host performs the leader's duties. With an external store every host does.
func leads(b backend) bool {
	q, ok := b.(quorum)
	return !ok || q.IsLeader()
}

// prospectOf returns how likely b is to answer a request now.
func prospectOf(b backend) raft.Prospect {
	if q, ok := b.(quorum); ok {
		return q.Prospect()
	}
	if b.Usable() != nil {
		return raft.Hopeless
	}
	return raft.Answered
}

// peersOf returns b's voters and learners. An external store has none.
func peersOf(b backend) []raft.Peer {
	if q, ok := b.(quorum); ok {
		return q.Configuration()
	}
	return nil
}

// openBackend opens this host's replica. With bootstrap, an empty directory becomes a new cluster with this host as its
// only voter.
func (c *Cluster) openBackend(ctx context.Context, id NodeID, bootstrap bool) (backend, *streams, error) {
	s := &streams{c: c, incoming: connqueue.New(&net.TCPAddr{})}
	if c.ExternalStore() != "" {
		b, err := c.openExternal(id)
		return b, s, err
	}

	b, err := raft.Open(ctx, raft.Config{
		Dir: c.dir.Raft(), NodeID: string(id), Log: c.cfg.Log,
		Stream: s, Bootstrap: bootstrap, Forward: forwarder{c},
	})
	if err != nil {
		return nil, nil, err
	}

	c.mu.Lock()
	c.opened = time.Now()
	c.mu.Unlock()
	return b, s, nil
}

func (c *Cluster) closeBackend() error { return c.replica().Close() }

// reopenBackend replaces the closed replica with a newly opened one.
func (c *Cluster) reopenBackend(ctx context.Context, bootstrap bool) error {
	b, s, err := c.openBackend(ctx, c.Self().ID, bootstrap)
	if err != nil {
		return err
	}
	c.mu.Lock()
	c.backend, c.streams = b, s
	c.mu.Unlock()
	c.store.Replace(b)
	return nil
}

// openStore finishes any pending epoch change and opens the store that cluster.json names.
func (c *Cluster) openStore() error {
	if err := c.saveState(); err != nil {
		return err
	}
	if err := c.finishEpoch(c.ctx); err != nil {
		return err
	}
	return c.reopenBackend(c.ctx, !c.Clustered())
}

// reopen replaces the closed store. On error it keeps retrying in the background.
func (c *Cluster) reopen() error {
	closed := c.replica()
	err := c.openStore()
	if err != nil {
		c.reopenLater(closed, c.openStore)
	}
	return err
}

// reopenLater retries open until it succeeds or another operation has replaced the closed backend. This recovers from
// conditions such as a full disk.
func (c *Cluster) reopenLater(closed backend, open func() error) {
	c.wg.Go(func() {
		everySecond(c.ctx, func() (done bool) {
			if !c.op.TryLock() {
				return false
			}
			defer c.op.Unlock()

			if c.ctx.Err() != nil || c.replica() != closed {
				return true
			}
			if err := open(); err != nil {
				c.log.Warn("cannot reopen the cluster's store, will retry", "err", err)
				return false
			}
			if c.Clustered() {
				c.resume()
			}
			return true
		})
	})
}

// openedAt returns when the replica was opened, the earliest time a leader could have been heard.
func (c *Cluster) openedAt() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.opened
}

// streams connects raft to other hosts. It exists in a cluster of one too, so that Init need not reopen the replica.
type streams struct {
	c        *Cluster
	incoming *connqueue.Listener
}

// Dial implements raft.StreamLayer.
func (s *streams) Dial(ctx context.Context, id string) (net.Conn, error) {
	return s.c.dialRaft(ctx, id)
}

// Listener implements raft.StreamLayer.
func (s *streams) Listener() net.Listener { return s.incoming }
