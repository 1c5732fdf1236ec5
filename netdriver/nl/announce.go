package nl

import (
	"encoding/binary"
	"fmt"
	"net/netip"

	"golang.org/x/sys/unix"
)

// Announce broadcasts a gratuitous ARP request (RFC 5227 section 3) or an unsolicited neighbour advertisement (RFC 4861
// section 7.2.6) for each entry, so that neighbours update their caches. It takes tens of milliseconds, because closing
// a packet socket waits for an RCU grace period.
func (c *Conn) Announce(index int, entries []Entry) error {
	if len(entries) == 0 {
		return nil
	}

	return c.Do(func() error {
		// With protocol 0 the socket receives nothing.
		fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			return fmt.Errorf("announce addresses: open packet socket: %w", err)
		}
		defer unix.Close(fd)

		to := &unix.SockaddrLinklayer{Ifindex: index, Halen: 6, Addr: [8]byte{255, 255, 255, 255, 255, 255}}
		for _, r := range entries {
			frame := arpFrame
			if r.Address.Is6() {
				frame = advertisement
			}
			if err := unix.Sendto(fd, frame(r.Address, r.MAC), 0, to); err != nil {
				return fmt.Errorf("announce %s: %w", r.Address, err)
			}
		}
		return nil
	})
}

// advertisement builds an Ethernet frame with a neighbour advertisement (RFC 4861 section 4.4) to all nodes, with the
// override flag set.
func advertisement(addr netip.Addr, mac HardwareAddr) []byte {
	const hopLimit, override, targetLink = 255, 0x20, 2
	const typeAdvertisement, checksumAt, ipVersion6 = 136, 2, 0x60
	ip, all := addr.As16(), netip.IPv6LinkLocalAllNodes().As16()
	icmp := append([]byte{typeAdvertisement, 0, 0, 0, override, 0, 0, 0}, ip[:]...)
	icmp = append(append(icmp, targetLink, 1), mac[:]...) // the option with the MAC; its length is in 8-byte units
	binary.BigEndian.PutUint16(icmp[checksumAt:], checksum(ip, all, icmp))

	f := append([]byte{0x33, 0x33}, all[12:]...) // the group's multicast MAC (RFC 2464 section 7)
	f = append(f, mac[:]...)
	f = binary.BigEndian.AppendUint16(f, unix.ETH_P_IPV6)
	f = append(f, ipVersion6, 0, 0, 0)
	f = binary.BigEndian.AppendUint16(f, uint16(len(icmp)))
	f = append(f, unix.IPPROTO_ICMPV6, hopLimit)
	f = append(append(f, ip[:]...), all[:]...)
	return append(f, icmp...)
}

// checksum returns the checksum of an ICMPv6 message of even length (RFC 4443 section 2.3).
func checksum(src, dst [16]byte, icmp []byte) uint16 {
	sum := uint32(len(icmp)) + unix.IPPROTO_ICMPV6
	for _, part := range [][]byte{src[:], dst[:], icmp} {
		for i := 0; i < len(part); i += 2 {
			sum += uint32(binary.BigEndian.Uint16(part[i:]))
		}
	}
	for sum>>16 != 0 {
		sum = sum&0xffff + sum>>16
	}
	return ^uint16(sum)
}

// arpFrame builds an Ethernet frame with a gratuitous ARP request (RFC 826).
func arpFrame(addr netip.Addr, mac HardwareAddr) []byte {
	ip := addr.As4()
	f := make([]byte, 0, 42)
	f = append(f, 255, 255, 255, 255, 255, 255) // the broadcast MAC
	f = append(f, mac[:]...)
	f = binary.BigEndian.AppendUint16(f, unix.ETH_P_ARP)
	f = binary.BigEndian.AppendUint16(f, 1) // Ethernet
	f = binary.BigEndian.AppendUint16(f, unix.ETH_P_IP)
	f = append(f, 6, 4)                     // address lengths
	f = binary.BigEndian.AppendUint16(f, 1) // request
	f = append(f, mac[:]...)
	f = append(f, ip[:]...)
	f = append(f, 0, 0, 0, 0, 0, 0) // the target MAC, unused in a request
	return append(f, ip[:]...)
}
