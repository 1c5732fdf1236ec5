package transport

import (
	"context"
	"net"
	"net/netip"
)

// Detour reaches the members that cannot be dialled, such as those behind NAT, by their IDs. It uses links: connections
// that those members open themselves and keep open. See package reverse.
type Detour interface {
	// Needed reports whether a member cannot be dialled.
	Needed(id string) bool
	// Dial opens a stream to such a member's port.
	Dial(ctx context.Context, id string) (net.Conn, error)
	// Send takes a packet that cannot travel as UDP, and returns false for the others. It does not block.
	Send(id string, packet []byte) bool
	// CheckRun returns ErrCopy, which marks a cloned machine, if the member is already connected with another run. A
	// run is the random ID that a daemon picks when it opens its port.
	CheckRun(ctx context.Context, id, run string) error
}

// detours reports whether a connection takes the Detour. A link never does, because the Detour runs over links.
func (t *Transport) detours(id string, p Protocol) bool {
	return p != Link && t.cfg.Detour != nil && t.cfg.Detour.Needed(id)
}

// connect opens the stream below a connection.
func (t *Transport) connect(ctx context.Context, id, addr string, p Protocol) (net.Conn, error) {
	if t.detours(id, p) {
		return t.cfg.Detour.Dial(ctx, id)
	}

	// Dial from the listening address, which may be the only one that the peer's firewall allows.
	return t.cfg.Network.Dial(ctx, t.cfg.Addr.Addr(), addr)
}

// SendPacket sends a packet to the node id, which is expected at addr.
func (t *Transport) SendPacket(id string, addr netip.AddrPort, packet []byte) error {
	if t.cfg.Detour != nil && t.cfg.Detour.Send(id, packet) {
		return nil
	}
	_, err := t.udp.WriteTo(packet, net.UDPAddrFromAddrPort(addr))

	return err
}

// ServeStream treats a stream from the Detour as a connection to the port. It returns after the handshake.
func (t *Transport) ServeStream(conn net.Conn) { t.serve(conn) }

// ReceivePacket treats a packet from the Detour as one to the port. It does not block.
func (t *Transport) ReceivePacket(packet []byte) {
	if t.udp.takes(packet) { // it was a test of reachability, and is not for gossip
		return
	}
	select {
	case t.detoured <- packet:
	default: // as a full socket would
	}
}

// DetouredPackets delivers the packets that do not arrive on Packets.
func (t *Transport) DetouredPackets() <-chan []byte { return t.detoured }
