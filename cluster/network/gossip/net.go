package gossip

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
)

// Network is what gossip needs of the cluster's transport.
type Network interface {
	// Dial opens a stream to the node id, expected at addr (host:port).
	Dial(ctx context.Context, id, addr string) (net.Conn, error)
	// Streams returns the listener for incoming streams.
	Streams() net.Listener
	// Packets is the socket for packets. Gossip closes it when it stops.
	Packets() net.PacketConn
	// DetouredPackets delivers the packets that arrive over TCP instead, because one of the two hosts is behind NAT.
	DetouredPackets() <-chan []byte
	// SendPacket sends a packet to the node id, expected at addr. Private addresses are not unique.
	SendPacket(id string, addr netip.AddrPort, packet []byte) error
	// Acknowledges reports whether a node's kernel is known to acknowledge the data sent on streams to the node.
	Acknowledges(id string) bool
}

// fabric adapts a Network to memberlist.
//
// memberlist's label header (the cluster, epoch and protocol) is more than a quarter of a probe's size. So the sender strips the
// label, and the receiver inserts its own. Decryption authenticates the label, and fails if the two labels differ.
type fabric struct {
	life    context.Context // ends dials
	net     Network
	addr    netip.AddrPort // to advertise
	label   string
	grace   func() time.Duration // the extra time that a busy member gets to answer; zero in a small cluster
	packets chan *memberlist.Packet
	streams chan net.Conn
	done    chan struct{}
	once    sync.Once
	wg      sync.WaitGroup
}

var _ memberlist.NodeAwareTransport = (*fabric)(nil)

func newFabric(life context.Context, n Network, addr netip.AddrPort, label string, grace func() time.Duration) *fabric {
	f := &fabric{
		life: life, net: n, addr: addr, label: label, grace: grace,
		packets: make(chan *memberlist.Packet), streams: make(chan net.Conn), done: make(chan struct{}),
	}

	f.wg.Go(f.readPackets)
	f.wg.Go(f.readDetoured)
	f.wg.Go(f.acceptStreams)
	return f
}

func (f *fabric) readPackets() {
	buf := make([]byte, 65536)
	for {
		n, from, err := f.net.Packets().ReadFrom(buf)
		if err != nil {
			select {
			case <-f.done:
				return
			case <-time.After(100 * time.Millisecond): // an ICMP refusal read as an error; the socket is still good
				continue
			}
		}

		f.receive(bytes.Clone(buf[:n]), from)
	}
}

// readDetoured passes DetouredPackets to memberlist. They need no source address, because memberlist replies to the
// node named in the packet.
func (f *fabric) readDetoured() {
	for {
		select {
		case b := <-f.net.DetouredPackets():
			f.receive(b, &net.UDPAddr{})
		case <-f.done:
			return
		}
	}
}

// maxEncryptionVersion is memberlist's highest encryption version. An encrypted packet starts with its version byte.
const maxEncryptionVersion = 1

// receive hands a packet to memberlist, and restores the label if the packet starts like an encrypted one. Foreign
// packets stay without a label, so memberlist drops them without a warning.
func (f *fabric) receive(b []byte, from net.Addr) {
	if len(b) > 0 && b[0] <= maxEncryptionVersion {
		b, _ = memberlist.AddLabelHeaderToPacket(b, f.label) // memberlist has checked the label's length
	}

	select {
	case f.packets <- &memberlist.Packet{Buf: b, From: from, Timestamp: time.Now()}:
	case <-f.done:
	}
}

func (f *fabric) acceptStreams() {
	for {
		c, err := f.net.Streams().Accept()
		if err != nil {
			return // the listener is closed; memberlist is stopped next
		}
		select {
		case f.streams <- c:
		case <-f.done:
			c.Close()
			return
		}
	}
}

func (f *fabric) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return f.addr.Addr().AsSlice(), int(f.addr.Port()), nil
}

func (f *fabric) WriteTo(b []byte, addr string) (time.Time, error) {
	return f.WriteToAddress(b, memberlist.Address{Addr: addr})
}

func (f *fabric) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	to, err := netip.ParseAddrPort(a.Addr)
	if err != nil {
		return time.Time{}, fmt.Errorf("send gossip packet: %w", err)
	}

	if bare, _, err := memberlist.RemoveLabelHeaderFromPacket(b); err == nil {
		b = bare
	}
	return time.Now(), f.net.SendPacket(a.Name, to, b)
}

func (f *fabric) PacketCh() <-chan *memberlist.Packet { return f.packets }

func (f *fabric) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	return f.DialAddressTimeout(memberlist.Address{Addr: addr}, timeout)
}

func (f *fabric) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	if a.Name == "" { // the peer cannot be verified without its node ID
		return nil, fmt.Errorf("open gossip stream to %s: no node ID", a.Addr)
	}

	grace := f.grace() // extends the dial too, because a joining host has handshakes with all members at once
	ctx, cancel := context.WithTimeout(f.life, timeout+grace)
	defer cancel()

	conn, err := f.net.Dial(ctx, a.Name, a.Addr)
	if err != nil || grace == 0 {
		return conn, err
	}
	// graceConn extends a read deadline once by grace, if the member's kernel still acknowledges data.
	return &graceConn{conn, grace, func() bool { return f.net.Acknowledges(a.Name) }}, nil
}

func (f *fabric) StreamCh() <-chan net.Conn { return f.streams }

func (f *fabric) Shutdown() error {
	f.once.Do(func() {
		close(f.done)
		f.net.Streams().Close()
		f.net.Packets().Close()
	})
	f.wg.Wait()
	return nil
}
