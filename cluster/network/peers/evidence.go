package peers

import (
	"context"
	"fmt"
	"net/netip"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/gossip"
	"github.com/minictl/minictl/cluster/network/liveness"
	"github.com/minictl/minictl/cluster/network/transport"
)

// evidence implements liveness.Network with the current session. The session is the open control port, and is nil while
// the port is closed.
type evidence struct{ *Peers }

func (e evidence) Others() (map[node.ID]node.Node, <-chan struct{}) {
	changed, nodes := e.local.NodesChanged(), e.local.Known()
	delete(nodes, e.local.Self().ID)
	return nodes, changed
}

func (e evidence) Listed() map[string]netip.AddrPort {
	if s := e.Session(); s != nil {
		return s.Gossip.Listed()
	}
	return nil
}

func (e evidence) Ping(ctx context.Context, id node.ID) error {
	if s := e.Session(); s != nil {
		return s.Transport.Ping(ctx, string(id))
	}
	return errNotListening("ping", id)
}

func (e evidence) Heard(id node.ID) time.Time {
	if s := e.Session(); s != nil {
		return s.Transport.Heard(string(id))
	}
	return time.Time{}
}

// Probe checks whether a member's daemon answers. A dial-out member accepts no connections, so it is probed over its
// link, the connection that it keeps open to this host or to a relay.
func (e evidence) Probe(ctx context.Context, id node.ID, toConnect, toAnswer time.Duration) error {
	n, _ := e.local.Node(id)
	switch s := e.Session(); {
	case !n.Addr.IsValid():
		return fmt.Errorf("node %s has no address", id)
	case !n.DialOut:
		return transport.Probe(ctx, e.cfg.Network, e.local.Self().LocalAddr().Addr(), n.Addr.String(), toConnect, toAnswer)
	case s != nil:
		return s.Links.Probe(ctx, id, toConnect)
	}
	return errNotListening("probe", id)
}

func (e evidence) Exchange(ctx context.Context, id node.ID) error {
	s := e.Session()
	if s == nil {
		return errNotListening("call", id)
	}

	addr, _ := e.recorded(id)
	_, err := s.Gossip.Join(ctx, []gossip.Peer{{ID: string(id), Addr: addr}})
	return err
}

// Detour collects the signs that tell a dial-out member's stopped daemon from a dead host.
func (e evidence) Detour(id node.ID) (d liveness.Detour) {
	e.mu.Lock()
	s, ask := e.sess, e.hostAnswers
	e.mu.Unlock()

	d.TooEarly = s == nil || s.Links.Starting() // the member has had no time to connect to this host
	if s != nil {
		d.HungUp = s.Links.HungUp(id)
	}
	if ask != nil {
		d.Pong, d.Tunnel = ask(id) // whether its kernel answers pings in the tunnel, and whether it is pinged at all
	}
	return d
}

func (e evidence) Drop(id node.ID) {
	if s := e.Session(); s != nil {
		s.Transport.Drop(string(id))
	}
}

func (e evidence) DropFormer(id node.ID, current netip.AddrPort) {
	if s := e.Session(); s != nil {
		s.Transport.DropFormer(string(id), current)
	}
}

// Digests supplies and receives the hashes by which gossip compares the members' lists of container names and
// addresses; see gossip.Layer.
type Digests interface {
	State() []byte
	StateFrom([]byte)
}

// layer implements gossip.Layer.
type layer struct {
	Digests
	ps *Peers
}

func (l layer) Changed()             { l.ps.Liveness.Refresh() }
func (l layer) Answered(id string)   { l.ps.Liveness.Answered(node.ID(id)) }
func (l layer) Alive(id string) bool { return l.ps.Liveness.State(node.ID(id)).Alive() }

func (l layer) Expects(id string) bool {
	_, ok := l.ps.local.Node(node.ID(id))
	return ok
}

func (l layer) Peers() (out []gossip.Peer) {
	for id, n := range l.ps.local.Known() {
		out = append(out, gossip.Peer{ID: string(id), Addr: n.Addr})
	}
	return out
}
