package peers

import (
	"context"
	"fmt"
	"io"
	"net"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/network/transport"
)

// A Session is the open control port. It has the handlers of the cluster's own calls from the start. The rest of the
// daemon starts later, and adds its handlers with Serve.

// Serve adds the daemon's handlers to the session's own. Until then, calls to the daemon get rpc.ErrStarting.
func (ps *Peers) Serve(handlers rpc.Handlers) { ps.handlers.Store(&handlers) }

// Send implements rpc.Sender for all members. A call to this host itself reaches only the daemon's handlers.
func (ps *Peers) Send(ctx context.Context, to node.ID, r rpc.Request) (io.ReadCloser, error) {
	if to == ps.local.Self().ID {
		if daemon := ps.handlers.Load(); daemon != nil {
			return daemon.Send(ctx, to, r)
		}
		return nil, rpc.ErrStarting
	}

	if s := ps.Session(); s != nil {
		return s.Send(ctx, to, r)
	}
	return nil, errNotListening("ask", to)
}

// Send implements rpc.Sender for the other members. It reaches only those in this session's epoch, the generation of
// the store that each `cluster recover` starts anew.
func (s *Session) Send(ctx context.Context, to node.ID, r rpc.Request) (io.ReadCloser, error) {
	return s.client.Send(ctx, to, r)
}

// find returns the session's handler of a member's call, or else the daemon's.
func (s *Session) find(name string) (rpc.Handler, error) {
	if h, err := s.Calls[transport.RPC].Find(name); err == nil {
		return h, nil
	}

	if daemon := s.peers.handlers.Load(); daemon != nil {
		h, err := daemon.Find(name)
		// The daemon's calls are canceled when their caller is demoted or removed. The session's calls are not, because
		// they carry out the demotion or removal itself.
		h.Revocable = true
		return h, err
	}
	return rpc.Handler{}, rpc.ErrStarting
}

// refuseJoin answers every call of a joining host that has another protocol.
func (s *Session) refuseJoin(string) (rpc.Handler, error) {
	return rpc.Handler{}, errdefs.ErrFailedPrecondition.WithMessage(fmt.Sprintf(
		"this cluster runs minictl %s, and this host another release: install minictl %[1]s on this host, and join again", s.peers.cfg.Version))
}

// serve answers a protocol's calls until the session ends.
func (s *Session) serve(protocol transport.Protocol) {
	cfg := rpc.ServerConfig{
		Log: s.peers.log, Find: s.Calls[protocol].Find, Member: s.peers.local.Node, Strangers: protocol == transport.Join,
		Peer: func(conn net.Conn) node.ID { return node.ID(conn.(*transport.Conn).Peer) },
	}
	switch protocol {
	case transport.RPC:
		cfg.Find = s.find
	case transport.RefusedJoin:
		cfg.Find, cfg.Strangers = s.refuseJoin, true
	}

	server := rpc.NewServer(cfg)
	s.servers = append(s.servers, server)
	s.wg.Go(func() { server.Serve(s.Transport.Listener(protocol)) })
}

// Revoke ends the revocable requests and the raft connections of a node that was just demoted or removed.
func (ps *Peers) Revoke(id node.ID) {
	s := ps.Session()
	if s == nil {
		return
	}

	for _, server := range s.servers {
		server.Revoke(id)
	}
	s.Transport.Drop(string(id), transport.Raft)
}
