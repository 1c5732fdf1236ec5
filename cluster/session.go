package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/gossip"
	"github.com/minictl/minictl/cluster/identity"
	"github.com/minictl/minictl/cluster/node"
	"github.com/minictl/minictl/cluster/presence"
	"github.com/minictl/minictl/cluster/rpc"
	"github.com/minictl/minictl/cluster/transport"
	"github.com/minictl/minictl/cluster/trust"
)

// authorizeWait is how long an unknown node has to appear in the local replica. Another member may have just admitted
// it.
const authorizeWait = time.Second

// session is the open control port and everything served on it.
type session struct {
	tr      *transport.Transport
	calls   *rpc.Server
	joins   *rpc.Server
	rejoins *rpc.Server // for hosts from an earlier epoch
	renew   *rpc.Server // for hosts whose certificate is no longer valid
	client  *rpc.Client
	gossip  *gossip.Gossip
	wg      sync.WaitGroup
}

// Client implements presence.Session.
func (s *session) Client() *rpc.Client { return s.client }

// Alive implements presence.Session.
func (s *session) Alive(id string) bool { return s.gossip.Alive(id) }

// Drop implements presence.Session.
func (s *session) Drop(id string) { s.tr.Drop(id) }

// startSession opens the port and starts gossip. Callers other than Open hold op.
func (c *Cluster) startSession(cred *identity.Credentials) (err error) {
	c.mu.Lock()
	self, fence, keys := c.st.Self, c.st.Fence(), c.st.Keys
	c.mu.Unlock()

	s := &session{}
	s.tr, err = transport.Listen(c.ctx, transport.Config{
		Addr:        self.Addr,
		Credentials: cred,
		Fence:       fence,
		Peers:       peers{c},
		Log:         c.log,
		Now:         c.now,
		Wire:        c.cfg.Wire,
		Met: func(node string, theirs transport.Fence, addr netip.AddrPort) {
			seen := sighting{NodeID(node), theirs, addr, time.Now()}
			c.background(func() { c.handleSighting(c.ctx, seen) })
		},
		Untrusted: func(node string) { c.background(func() { c.renewVia(c.ctx, NodeID(node)) }) },
		Refused:   c.refused,
	})
	if err != nil {
		return err
	}

	s.client = rpc.NewClient(func(ctx context.Context, id string) (net.Conn, error) { return s.tr.Dial(ctx, id, transport.RPC) })
	peer := func(conn net.Conn) string { return conn.(*transport.Conn).Peer }
	s.calls, s.joins = rpc.NewServer(peer, c.log), rpc.NewServer(peer, c.log).ForStrangers()
	s.rejoins, s.renew = rpc.NewServer(peer, c.log), rpc.NewServer(peer, c.log)
	c.handleCalls(s.calls)
	c.handleStreams(s.calls)
	rpc.Handle(s.joins, callAdmit, c.admit)
	rpc.Handle(s.rejoins, callRejoin, c.serveRejoin)
	rpc.Handle(s.renew, trust.CallRenew, c.serveRenew)

	s.wg.Go(func() { s.rejoins.Serve(s.tr.Listener(transport.Rejoin)) })
	s.wg.Go(func() { s.renew.Serve(s.tr.Listener(transport.Renew)) })
	s.wg.Go(func() { s.calls.Serve(s.tr.Listener(transport.RPC)) })
	s.wg.Go(func() { s.joins.Serve(s.tr.Listener(transport.Join)) })
	s.wg.Go(func() { c.acceptRaft(s.tr.Listener(transport.Raft)) })

	s.gossip, err = gossip.Start(gossip.Config{
		ID: string(self.ID), Addr: self.Addr, Keys: keys,
		Meta:    gossip.Meta{Cluster: fence.Cluster, Epoch: fence.Epoch, Name: self.Name, Version: self.Version},
		Network: network{s.tr}, Layer: layer{c.presence, c}, Log: c.cfg.Log.With("component", "gossip"),
	})
	if err != nil {
		c.closeSession(s)
		return err
	}

	c.setSession(s)
	return nil
}

// setSession makes s the current session. Gossip events that arrived earlier were ignored and will not be repeated, so
// it replays them.
func (c *Cluster) setSession(s *session) {
	c.mu.Lock()
	c.sess = s
	c.mu.Unlock()
	for id := range c.known() {
		if id != c.Self().ID && s.gossip.Alive(string(id)) {
			c.presence.MemberUp(string(id))
		}
	}
}

// stopSession closes the port and waits for its servers.
func (c *Cluster) stopSession() {
	c.mu.Lock()
	s := c.sess
	c.sess = nil
	c.mu.Unlock()
	if s != nil {
		c.closeSession(s)
	}
}

func (c *Cluster) closeSession(s *session) {
	var errs []error
	if s.gossip != nil {
		errs = append(errs, s.gossip.Stop())
	}
	errs = append(errs, s.tr.Close(), s.calls.Close(), s.joins.Close(), s.rejoins.Close(), s.renew.Close())
	s.client.Close()
	s.wg.Wait()
	if err := errors.Join(errs...); err != nil {
		c.log.Warn("close cluster port", "err", err)
	}
}

// acceptRaft passes incoming raft connections to the current backend.
func (c *Cluster) acceptRaft(l net.Listener) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		c.mu.Lock()
		s := c.streams
		c.mu.Unlock()
		if s.incoming.Deliver(context.Background(), conn) != nil {
			conn.Close()
		}
	}
}

func (c *Cluster) dialRaft(ctx context.Context, id string) (net.Conn, error) {
	s := c.session()
	if s == nil {
		return nil, fmt.Errorf("dial node %s: this host is alone: %w", id, errdefs.ErrUnavailable)
	}
	return s.tr.Dial(ctx, id, transport.Raft)
}

// peers implements transport.Peers with the node table.
type peers struct{ c *Cluster }

// Authorize implements transport.Peers.
func (p peers) Authorize(ctx context.Context, id string, addr netip.AddrPort) error {
	if err := p.awaitNode(ctx, id); err != nil {
		return err
	}
	s := p.c.session()
	if s == nil || !addr.IsValid() {
		return nil
	}
	if up, ok := s.gossip.Address(id); id == string(p.c.Self().ID) || ok && up != addr {
		return p.c.errCopy(NodeID(id))
	}
	return nil
}

// awaitNode waits up to authorizeWait for a node to appear in the node table.
func (p peers) awaitNode(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, authorizeWait)
	defer cancel()

	if _, ok := p.c.known()[NodeID(id)]; !ok {
		p.c.askMembers(ctx, NodeID(id))
	}

	for {
		p.c.mu.Lock()
		_, ok := p.c.nodes[NodeID(id)]
		news := p.c.nodesChanged
		p.c.mu.Unlock()
		if ok {
			return nil
		}
		select {
		case <-news:
		case <-ctx.Done():
			return fmt.Errorf("node %s is not a member of this cluster, or no longer: "+
				"run `minictl cluster leave --force` on it and join it again: %w",
				id, errdefs.ErrPermissionDenied)
		}
	}
}

// askMembers asks the known members whether id is a member. The current leader may have joined while this host was
// down, and cannot update the local replica until it is authorized. With a known leader the replica is authoritative
// and nobody is asked.
//
// Members are asked even if gossip considers them down, because the gossip key may have been rotated.
func (c *Cluster) askMembers(ctx context.Context, id NodeID) {
	s, self := c.session(), c.Self().ID
	if _, led := c.Leader(); led || s == nil || c.ExternalStore() != "" {
		return
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	var asked sync.WaitGroup
	var first sync.Once
	for _, n := range c.known() {
		if n.ID == self {
			continue
		}

		asked.Go(func() {
			r, err := rpc.Call[struct{}, rangeReply](ctx, s.client, string(n.ID), callMembers, struct{}{}, true)
			if err != nil {
				c.log.Debug("cannot fetch a member's node table", "node", n.ID, "err", err)
				return
			}
			if _, here := node.DecodeAll(r.Pairs, c.log)[id]; here {
				first.Do(func() {
					cancel() // one is enough
					c.log.Info("learned of a member that joined while this host was down", "node", id, "by", n.ID)
					c.setNodes(r.Pairs)
				})
			}
		})
	}
	asked.Wait()
}

// Address implements transport.Peers. It prefers gossip's address: a member that has moved cannot update its node
// record until the leader reaches it.
func (p peers) Address(id string) (netip.AddrPort, bool) {
	if s := p.c.session(); s != nil {
		if addr, ok := s.gossip.Address(id); ok {
			return addr, true
		}
	}
	p.c.mu.Lock()
	defer p.c.mu.Unlock()
	n, ok := p.c.nodes[NodeID(id)]
	return n.Addr, ok && n.Addr.IsValid()
}

// network implements gossip.Network with the transport.
type network struct{ tr *transport.Transport }

func (n network) Dial(ctx context.Context, id, addr string) (net.Conn, error) {
	return n.tr.DialAddr(ctx, id, addr, transport.Gossip)
}
func (n network) Streams() net.Listener   { return n.tr.Listener(transport.Gossip) }
func (n network) Packets() net.PacketConn { return n.tr.Packets() }

// layer implements gossip.Layer. Gossip's events and digests go straight to the Replicator.
type layer struct {
	*presence.Replicator
	c *Cluster
}

// Peers implements gossip.Layer.
func (l layer) Peers() []gossip.Peer {
	var out []gossip.Peer
	for id, n := range l.c.known() {
		out = append(out, gossip.Peer{ID: string(id), Addr: n.Addr})
	}
	return out
}
