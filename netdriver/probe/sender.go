package probe

import (
	"errors"
	"fmt"
	"net/netip"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/nl"
)

// Sender sends offload probes, which are test packets that arrive intact only if the network card's checksum or
// segmentation offload works. They go through a real VXLAN device, because the network card handles a packet as
// encapsulated only if the kernel encapsulated it. A Sender is safe for concurrent use.
type Sender struct {
	port   *Port    // owns the device, and deletes it after its last user
	conn   *nl.Conn // netlink, in the network namespace that the device has to itself
	index  int      // of the device
	socket int      // a packet socket in that namespace; -1 until it is open
}

// Sender returns a Sender for a local address and VXLAN port.
func (p *Port) Sender(at netip.AddrPort) (*Sender, error) {
	ns, err := p.acquire(at)
	if err != nil {
		return nil, fmt.Errorf("send probes from %s: %w", at, err)
	}

	s := &Sender{port: p, socket: -1}
	if err := nl.Enter(ns, s.open); err != nil {
		return nil, fmt.Errorf("send probes from %s: %w", at, errors.Join(err, s.Close()))
	}
	return s, nil
}

// open opens the sockets. It must run in the device's namespace.
func (s *Sender) open() (err error) {
	if s.conn, err = nl.Here(); err != nil {
		return err
	}
	link, err := s.conn.Link(device)
	if err != nil {
		return err
	}
	s.index = link.Index

	if s.socket, err = unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0); err != nil {
		return fmt.Errorf("open packet socket: %w", err)
	}
	// With this option each frame starts with a header that requests the offload.
	return unix.SetsockoptInt(s.socket, unix.SOL_PACKET, unix.PACKET_VNET_HDR, 1)
}

// Send sends one probe for each Offload to the host at to, which must use the same VXLAN port. That host recognizes the
// probes by t.
func (s *Sender) Send(to netip.Addr, t Token) error {
	// Each token has its own MAC address, so that one device can probe several hosts at once. The first byte, 0x02,
	// makes the address a locally administered one.
	entry := nl.Entry{Address: to, MAC: nl.HardwareAddr{0x02}}
	copy(entry.MAC[1:], t[:])
	if err := s.conn.SetFDB(s.index, entry); err != nil {
		return fmt.Errorf("send probes to %s: %w", to, err)
	}

	link := &unix.SockaddrLinklayer{Protocol: htons(unix.ETH_P_IP), Ifindex: s.index}
	err := errors.Join(
		unix.Sendto(s.socket, offloadFrame(entry.MAC, t, ChecksumOffload), 0, link),
		unix.Sendto(s.socket, offloadFrame(entry.MAC, t, SegmentationOffload), 0, link),
		s.conn.DeleteFDB(s.index, entry), // the device has no queue, so the frames are encapsulated by now
	)
	if err != nil {
		return fmt.Errorf("send probes to %s: %w", to, err)
	}
	return nil
}

// Close releases the Sender. It does nothing on a nil Sender.
func (s *Sender) Close() (err error) {
	if s == nil {
		return nil
	}

	if s.conn != nil {
		s.conn.Close()
	}
	if s.socket >= 0 {
		err = unix.Close(s.socket)
	}
	return errors.Join(err, s.port.release())
}
