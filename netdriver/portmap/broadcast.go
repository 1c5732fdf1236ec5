package portmap

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"
)

// NAT cannot serve a broadcast, because the answer would come from the broadcast address. So such a datagram reaches the reserved
// socket, after the host's INPUT rules. The relay sends it again from the client's address to the host's own. NAT takes it from there:
// the container sees the real client, and its answers need no relay.

// broadcastReceiver returns the host's address on the network where an IPv4 datagram was broadcast. It is invalid for other datagrams.
func broadcastReceiver(oob []byte) netip.Addr {
	list, _ := unix.ParseSocketControlMessage(oob) // the kernel's are well-formed
	for _, m := range list {
		if m.Header.Level != unix.IPPROTO_IP || m.Header.Type != unix.IP_PKTINFO || len(m.Data) < unix.SizeofInet4Pktinfo {
			continue
		}
		// struct in_pktinfo has the interface's index, the local address, and the destination in the header (ip(7)).
		local, destination := netip.AddrFrom4([4]byte(m.Data[4:8])), netip.AddrFrom4([4]byte(m.Data[8:12]))
		if local != destination && !destination.IsMulticast() {
			return local
		}
	}
	return netip.Addr{}
}

// sendAs sends an IPv4 datagram with another's source.
func sendAs(from, to netip.AddrPort, payload []byte) error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.IPPROTO_RAW)
	if err != nil {
		return err
	}
	defer unix.Close(fd)

	// The kernel fills in the length, the ID and the checksum (raw(7)).
	const versionAndLength, timeToLive, udpSize = 0x45, 64, 8
	ip := []byte{versionAndLength, 0, 0, 0, 0, 0, 0, 0, timeToLive, unix.IPPROTO_UDP, 0, 0}
	packet := slices.Concat(ip, from.Addr().AsSlice(), to.Addr().AsSlice())
	for _, field := range []uint16{from.Port(), to.Port(), uint16(udpSize + len(payload)), 0} { // 0: no checksum (RFC 768)
		packet = binary.BigEndian.AppendUint16(packet, field)
	}
	return unix.Sendto(fd, append(packet, payload...), unix.MSG_DONTWAIT, &unix.SockaddrInet4{Addr: to.Addr().As4()})
}

// addrPortOf returns a socket address of either family. An IPv4 address is unmapped.
func addrPortOf(sa unix.Sockaddr) netip.AddrPort {
	switch sa := sa.(type) {
	case *unix.SockaddrInet4:
		return netip.AddrPortFrom(netip.AddrFrom4(sa.Addr), uint16(sa.Port))
	case *unix.SockaddrInet6:
		return netip.AddrPortFrom(netip.AddrFrom16(sa.Addr).Unmap(), uint16(sa.Port))
	}
	return netip.AddrPort{}
}
