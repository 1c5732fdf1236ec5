package tcpabort

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/nl"
	"github.com/minictl/minictl/netdriver/probe"
)

// Probe ends the connections of the sandbox at path with some addresses, if the containers that have those addresses now do
// not know them. The answers arrive after Probe has returned, and may be lost, so call it more than once.
//
// Each socket gets a stray ACK in its peer's name. It answers with a valid ACK, which acts as a keep-alive probe: a peer with
// the connection ignores it, and any other resets the connection.
func (Kernel) Probe(path string, addresses []netip.Addr) error {
	return nl.Enter(path, func() error {
		sockets, err := nl.TCPSockets(connectedStates...)
		sockets = slices.DeleteFunc(sockets, hasUnreadAnswer)
		if err != nil || len(sockets) == 0 {
			return err
		}

		flows, err := nl.Flows()
		if err != nil {
			return err
		}
		onWire := translations(flows)

		for _, s := range sockets {
			shown := Connection{s.Local, s.Remote}
			c := cmp.Or(onWire[shown], shown) // conntrack translates the stray ACK as it would the peer's
			if !slices.Contains(addresses, c.Remote.Addr()) {
				continue
			}
			if err := sendStrayAck(c.Remote, c.Local); err != nil {
				return fmt.Errorf("probe the connection to %s: %w", c.Remote, err)
			}
		}
		return nil
	})
}

// Notify resets the peer's side of connections that Abort ended while the peer was unreachable. path is the sandbox,
// the network namespace of the container that had the connections.
//
// A reset needs the exact sequence number, which was lost with the socket. So the peer gets a stray ACK. It answers with a
// valid ACK, which the sandbox's kernel answers with a valid reset.
func (Kernel) Notify(path string, aborted []Connection) error {
	return nl.Enter(path, func() error {
		for _, c := range aborted {
			if err := sendStrayAck(c.Local, c.Remote); err != nil {
				return fmt.Errorf("tell %s of an aborted connection: %w", c.Remote, err)
			}
		}
		return nil
	})
}

// sendStrayAck sends an empty TCP segment with a wrong sequence number. The receiving socket drops it, and answers with an ACK
// that has the right numbers (RFC 9293, 3.10.7.4). A connection that exists on both sides is not affected.
func sendStrayAck(from, to netip.AddrPort) error {
	// Protocol 255 is IPPROTO_RAW: the packet brings its own IP header, so its source need not be a local address.
	raw, err := net.DialIP("ip:255", nil, &net.IPAddr{IP: to.Addr().AsSlice()})
	if err != nil {
		return err
	}
	defer raw.Close()

	_, err = raw.Write(append(ipHeader(from.Addr(), to.Addr()), strayAck(from, to)...))
	return err
}

const tcpHeaderLen = 20

// ipHeader returns the IP header for an empty TCP segment (RFC 791, 3.1; RFC 8200, 3).
func ipHeader(from, to netip.Addr) []byte {
	const hopLimit = 64
	// The kernel fills in IPv4's length, identification and checksum.
	fields := []byte{0x45, 0, 0, 0, 0, 0, 0, 0, hopLimit, unix.IPPROTO_TCP, 0, 0}
	if to.Is6() {
		fields = []byte{0x60, 0, 0, 0, 0, tcpHeaderLen, unix.IPPROTO_TCP, hopLimit}
	}
	return slices.Concat(fields, from.AsSlice(), to.AsSlice())
}

// strayAck returns an empty TCP segment with a random sequence number (RFC 9293, 3.1).
func strayAck(from, to netip.AddrPort) []byte {
	const flagAck = 0x10
	const sequenceAt, headerLenAt, flagsAt, windowAt, checksumAt = 4, 12, 13, 14, 16

	segment := make([]byte, tcpHeaderLen)
	binary.BigEndian.PutUint16(segment[0:], from.Port())
	binary.BigEndian.PutUint16(segment[2:], to.Port())
	binary.BigEndian.PutUint32(segment[sequenceAt:], rand.Uint32())
	segment[headerLenAt] = tcpHeaderLen / 4 << 4 // in 32-bit words, in the upper four bits
	segment[flagsAt] = flagAck
	binary.BigEndian.PutUint16(segment[windowAt:], math.MaxUint16) // if the numbers fit by chance, a closed window would stall the receiver

	// IPv6 lays its pseudo-header out differently, but the sum is the same.
	pseudoHeader := slices.Concat(from.Addr().AsSlice(), to.Addr().AsSlice(), []byte{0, unix.IPPROTO_TCP, 0, tcpHeaderLen})
	binary.BigEndian.PutUint16(segment[checksumAt:], probe.Checksum(append(pseudoHeader, segment...)))
	return segment
}
