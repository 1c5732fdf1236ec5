package lab

import (
	"encoding/binary"
	"net/netip"

	"golang.org/x/sys/unix"
)

const (
	ethernetHeader = 14
	udpHeader      = 8
	maxFrame       = 1 << 17 // a veth passes segments of 64 KiB uncut
)

// Packet is a frame with what its outermost headers say.
type Packet struct {
	Proto    string         // "tcp", "udp", "icmp", or "" for anything else
	From, To netip.AddrPort // invalid unless it is IP; the ports are 0 where there are none
	Frame    []byte
	Datagram []byte // the payload, if it is UDP
}

func parse(frame []byte) Packet {
	p := Packet{Frame: frame}
	if len(frame) < ethernetHeader {
		return p
	}

	var proto byte
	var from, to netip.Addr
	var payload []byte
	switch kind, ip := binary.BigEndian.Uint16(frame[12:]), frame[ethernetHeader:]; {
	case kind == unix.ETH_P_IP && len(ip) >= 20:
		proto, from, to = ip[9], netip.AddrFrom4([4]byte(ip[12:])), netip.AddrFrom4([4]byte(ip[16:]))
		if firstFragment := binary.BigEndian.Uint16(ip[6:])&0x1fff == 0; firstFragment {
			payload = ip[min(int(ip[0]&0xf)*4, len(ip)):]
		}
	case kind == unix.ETH_P_IPV6 && len(ip) >= 40:
		proto, from, to, payload = ip[6], netip.AddrFrom16([16]byte(ip[8:])), netip.AddrFrom16([16]byte(ip[24:])), ip[40:]
	default:
		return p
	}

	switch proto {
	case unix.IPPROTO_TCP:
		p.Proto = "tcp"
	case unix.IPPROTO_UDP:
		p.Proto = "udp"
	case unix.IPPROTO_ICMP, unix.IPPROTO_ICMPV6:
		p.Proto = "icmp"
	}

	var fromPort, toPort uint16
	if (p.Proto == "tcp" || p.Proto == "udp") && len(payload) >= 4 {
		fromPort, toPort = binary.BigEndian.Uint16(payload), binary.BigEndian.Uint16(payload[2:])
	}
	if p.Proto == "udp" && len(payload) >= udpHeader {
		p.Datagram = payload[udpHeader:]
	}
	p.From, p.To = netip.AddrPortFrom(from, fromPort), netip.AddrPortFrom(to, toPort)
	return p
}
