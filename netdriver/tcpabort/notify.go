package tcpabort

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/nl"
	"github.com/minictl/minictl/netdriver/probe"
)

// Notify resets the peer's side of connections that Abort ended while the peer was unreachable. path is the sandbox,
// the network namespace of the container that had the connections.
//
// A reset needs the exact sequence number, which was lost with the socket. So Notify sends a segment with a wrong
// number. The peer answers with an ACK (RFC 9293, 3.10.7.4), which the sandbox's kernel answers with a valid reset. A
// connection that exists on both sides is not affected.
func (Kernel) Notify(path string, aborted []Connection) error {
	return nl.Enter(path, func() error {
		for _, c := range aborted {
			if err := sendStrayAck(c); err != nil {
				return fmt.Errorf("tell %s of an aborted connection: %w", c.Remote, err)
			}
		}
		return nil
	})
}

func sendStrayAck(c Connection) error {
	// This opens a raw socket for IP protocol 6, which is TCP.
	raw, err := net.DialIP("ip:6", &net.IPAddr{IP: c.Local.Addr().AsSlice()}, &net.IPAddr{IP: c.Remote.Addr().AsSlice()})
	if err != nil {
		return err
	}
	defer raw.Close()

	_, err = raw.Write(strayAck(c))
	return err
}

// strayAck returns an empty TCP segment with a random sequence number (RFC 9293, 3.1).
func strayAck(c Connection) []byte {
	const headerLen, flagAck = 20, 0x10
	const sequenceAt, headerLenAt, flagsAt, checksumAt = 4, 12, 13, 16

	segment := make([]byte, headerLen)
	binary.BigEndian.PutUint16(segment[0:], c.Local.Port())
	binary.BigEndian.PutUint16(segment[2:], c.Remote.Port())
	binary.BigEndian.PutUint32(segment[sequenceAt:], rand.Uint32())
	segment[headerLenAt] = headerLen / 4 << 4 // in 32-bit words, in the upper four bits
	segment[flagsAt] = flagAck

	// IPv6 lays its pseudo-header out differently, but the sum is the same.
	pseudoHeader := slices.Concat(c.Local.Addr().AsSlice(), c.Remote.Addr().AsSlice(), []byte{0, unix.IPPROTO_TCP, 0, headerLen})
	binary.BigEndian.PutUint16(segment[checksumAt:], probe.Checksum(append(pseudoHeader, segment...)))
	return segment
}
