package transport

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/netip"

	"github.com/minictl/minictl/cluster/data/machine"
	"github.com/minictl/minictl/cluster/data/node"
)

// A clone is a machine that was started from a copy of a member's disk, and so has the member's key. A machine that may
// be one sends an inquiry: it asks the members whether it is the real member, without connecting as that member.

// Inquire sends q, a possible clone's inquiry, to the node id at addr. This host's port may be closed. Of cfg it uses
// Addr, Credentials, Fence and Network. Both ends authenticate by key, so an old disk's certificate works.
func Inquire(ctx context.Context, cfg Config, id string, addr netip.AddrPort, q machine.Inquiry) (machine.Reply, error) {
	conn, err := cfg.Network.Dial(ctx, cfg.Addr.Addr(), addr.String())
	if err != nil {
		return machine.Reply{}, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()

	t := Transport{cfg: cfg}
	t.cred.Store(cfg.Credentials)
	tc := tls.Client(conn, t.clientConfig(id, Renew)) // Renew is a protocol that checks keys, and not the CA
	if err := writeFrame(tc, hello{Fence: cfg.Fence, Release: node.Protocol, Inquiry: &q}); err != nil {
		return machine.Reply{}, err
	}

	var a answer
	if err := readFrame(tc, &a); err != nil {
		return machine.Reply{}, err
	}
	if a.Release != node.Protocol {
		return unsure(), nil
	}
	return a.Reply, nil
}

// errInquiry ends a connection that has served its purpose.
var errInquiry = fmt.Errorf("it has only inquired: %w", errNotConnected)

// reply answers an inquiry. The caller is not admitted.
func (t *Transport) reply(ctx context.Context, c *Conn, q machine.Inquiry) error {
	var from netip.Addr
	if tcp, ok := c.RemoteAddr().(*net.TCPAddr); ok {
		from = tcp.AddrPort().Addr().Unmap()
	}

	if err := writeFrame(c, answer{Release: t.cfg.Release, Reply: t.cfg.Inquired(ctx, c.Peer, from, q)}); err != nil {
		return err
	}
	return errInquiry
}

// checkMoves rejects a machine that another machine with the same key has replaced; see node.Node.Moves.
func (t *Transport) checkMoves(id string, moves int) error {
	if t.cfg.Replaced == nil {
		return nil
	}
	return t.cfg.Replaced(id, moves)
}
