package peers

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"

	"github.com/minictl/minictl/cluster/data/identity"
	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/gossip"
	"github.com/minictl/minictl/cluster/network/reverse"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/cluster/network/transport"
)

// Session is the open control port and everything served on it. It has one identity, address and epoch. An epoch is a
// generation of the cluster's store; `cluster recover` starts a new one.
type Session struct {
	Transport *transport.Transport
	Links     *reverse.Links // the connections kept open by dial-out hosts, which accept none themselves
	Gossip    *gossip.Gossip
	Calls     map[transport.Protocol]rpc.Handlers

	self    node.ID
	peers   *Peers
	client  *rpc.Client
	servers []*rpc.Server
	unlink  context.CancelFunc // stops Links
	wg      sync.WaitGroup
}

// Alive reports whether a member's daemon runs. This host's does.
func (s *Session) Alive(id string) bool {
	return node.ID(id) == s.self || s.peers.Liveness.State(node.ID(id)).Alive()
}

// Services are what a session serves.
type Services struct {
	Calls map[transport.Protocol]rpc.Handlers // those that need no daemon
	Raft  func(net.Listener)                  // serves until the listener is closed
	// Digests gives gossip the hashes of the members' lists of container names and addresses.
	Digests Digests
	// Authorize returns an error unless a node is a member.
	Authorize func(context.Context, node.ID) error
	// Untrusted is called after a handshake has failed for lack of trust. It must not block.
	Untrusted func(id string)
	// Inquired answers a machine that asks whether it is the member id, or a clone started from a copy of its disk.
	Inquired func(ctx context.Context, id node.ID, from netip.Addr, q machine.Inquiry) machine.Reply
}

// Listen opens the port and starts gossip. The session takes effect with SetSession.
func (ps *Peers) Listen(ctx context.Context, cred *identity.Credentials, services Services) (*Session, error) {
	st := ps.local.State()
	if st.Standing != machine.Host { // a possible clone keeps its port closed
		return nil, errors.New(st.Standing.Explain(st.Self.Name))
	}

	links := reverse.New(st.Self, ps.local, ps.log)
	tr, err := transport.Listen(ctx, transport.Config{
		Addr:        st.Self.LocalAddr(),
		Advertised:  st.Self.Addr,
		Credentials: cred,
		Fence:       st.Fence(),
		Peers:       directory{ps, services.Authorize},
		Log:         ps.log,
		Network:     ps.cfg.Network,
		Detour:      detour{ps, links},
		Release:     ps.cfg.Protocol,
		Version:     ps.cfg.Version,
		Spoke:       func(id string, protocol int) { ps.Liveness.Spoke(node.ID(id), protocol != ps.cfg.Protocol) },
		Met:         ps.sighted,
		Untrusted:   services.Untrusted,
		Refused:     ps.refused,
		Moves:       st.Self.Moves,
		Replaced:    ps.checkMoves,
		Inquired: func(ctx context.Context, id string, from netip.Addr, q machine.Inquiry) machine.Reply {
			return services.Inquired(ctx, node.ID(id), from, q)
		},
	})
	if err != nil {
		return nil, err
	}

	if st.Self.Bind.IsValid() {
		ps.log.Info("listening on another address than the advertised one", "bind", st.Self.Bind.String(), "addr", st.Self.Addr.String())
	}

	linked, unlink := context.WithCancel(context.Background())
	s := &Session{Transport: tr, Links: links, Calls: services.Calls, self: st.Self.ID, peers: ps, unlink: unlink}
	s.wg.Go(func() { links.Run(linked, tr) })

	s.client = rpc.NewClient(
		func(ctx context.Context, id node.ID) (net.Conn, error) {
			return tr.Open(ctx, string(id), transport.RPC)
		},
		func(ctx context.Context, id node.ID) (net.Conn, error) {
			return tr.Dial(ctx, string(id), transport.RPC)
		},
	)
	for protocol := range s.Calls {
		s.serve(protocol)
	}
	s.serve(transport.RefusedJoin)
	s.wg.Go(func() { services.Raft(tr.Listener(transport.Raft)) })

	s.Gossip, err = gossip.Start(gossip.Config{
		ID: string(st.Self.ID), Addr: gossipAddr(st.Self), Keys: st.Keys, Protocol: ps.cfg.Protocol,
		Meta:    gossip.Meta{Cluster: st.Cluster, Epoch: st.Epoch, Name: st.Self.Name, Version: st.Self.Version},
		Network: network{tr}, Layer: layer{services.Digests, ps}, Log: ps.cfg.Log.With("component", "gossip"),
	})
	if err != nil {
		return nil, errors.Join(err, s.close())
	}
	return s, nil
}

// gossipAddr is a constant for a dial-out host, which is reached by its ID. Otherwise it would go on answering for its old address
// after a new DHCP lease, and gossip would take the new one for a clone's.
func gossipAddr(self node.Node) netip.AddrPort {
	if self.DialOut {
		return netip.AddrPortFrom(netip.IPv4Unspecified(), self.Addr.Port())
	}
	return self.Addr
}

// SetSession makes s the current session and returns the previous one. Either may be nil.
func (ps *Peers) SetSession(s *Session) (previous *Session) {
	ps.mu.Lock()
	previous, ps.sess = ps.sess, s
	ps.mu.Unlock()

	ps.Liveness.Refresh()
	return previous
}

// StopSession closes the port, if it is open, and waits for its servers.
func (ps *Peers) StopSession() {
	if s := ps.SetSession(nil); s != nil {
		if err := s.close(); err != nil {
			ps.log.Warn("close cluster port", "err", err)
		}
	}
}

func (s *Session) close() error {
	var errs []error
	if s.Gossip != nil {
		errs = append(errs, s.Gossip.Stop())
	}
	s.unlink()
	errs = append(errs, s.Transport.Close())
	for _, server := range s.servers {
		errs = append(errs, server.Close())
	}

	s.client.Close()
	s.wg.Wait()
	return errors.Join(errs...)
}

// directory implements transport.Peers.
type directory struct {
	peers  *Peers
	member func(context.Context, node.ID) error
}

func (d directory) Address(id string) (netip.AddrPort, bool) { return d.peers.address(node.ID(id)) }

func (d directory) Recorded(id string) (netip.AddrPort, bool) { return d.peers.recorded(node.ID(id)) }

func (d directory) Authorize(ctx context.Context, id string, addr netip.AddrPort) error {
	if err := d.member(ctx, node.ID(id)); err != nil {
		return err
	}
	if d.peers.dialsOut(node.ID(id)) && node.ID(id) != d.peers.local.Self().ID {
		return nil // an address behind NAT cannot reveal a clone; detour.CheckRun detects those
	}
	if addr.IsValid() && d.peers.IsClone(node.ID(id), addr) {
		return d.peers.errCopy(node.ID(id))
	}
	return nil
}

// network implements gossip.Network with the transport.
type network struct{ *transport.Transport }

func (n network) Dial(ctx context.Context, id, addr string) (net.Conn, error) {
	return n.OpenAddr(ctx, id, addr, transport.Gossip)
}

func (n network) Streams() net.Listener { return n.Listener(transport.Gossip) }
