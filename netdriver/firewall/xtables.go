package firewall

import (
	"encoding/binary"

	"github.com/google/nftables/expr"
	"github.com/google/nftables/xt"
	"golang.org/x/sys/unix"
)

// matches evaluates the xtables matches (iptables -m) that ufw and docker use, for a simulated first packet of a
// connection. A p.port of 0 means that the packet's ports are unknown. same reports whether the packet
// matches, and is meaningful only if known is true. The bits come from xt_conntrack.h.
func (p packet) matches(e *expr.Match) (same, known bool) {
	switch m := e.Info.(type) {
	case *xt.Comment:
		return true, true
	case *xt.ConntrackMtinfo3:
		const byState, isNew, isDNAT, isUntracked = 1 << 0, 1 << 3, 1 << 7, 1 << 8
		const stateAlias = 1 << 13 // the rule was written with -m state
		state := uint16(isNew)
		if p.dnat {
			state |= isDNAT
		}
		if p.port != 0 && !p.tracked {
			state = isUntracked // by our notrack rules
		}
		hasState := m.StateMask&state != 0
		inverted := m.InvertFlags&byState != 0
		testsOnlyState := m.MatchFlags&^stateAlias == byState
		return hasState != inverted, testsOnlyState
	case *xt.Udp: // iptables before 1.8.8 writes every port as such a match
		source, destination := m.InvFlags&xt.UdpInvSrcPorts == 0, m.InvFlags&xt.UdpInvDestPorts == 0
		return within(somePort, m.SrcPorts) == source && within(p.port, m.DstPorts) == destination, p.port != 0
	case *xt.Tcp:
		source, destination := m.InvFlags&xt.TcpInvSrcPorts == 0, m.InvFlags&xt.TcpInvDestPorts == 0
		same = within(somePort, m.SrcPorts) == source && within(p.port, m.DstPorts) == destination
		hasFlags := synFlag&m.FlagsMask == m.FlagsCmp
		same = same && hasFlags == (m.InvFlags&xt.TcpInvFlags == 0)
		return same, p.port != 0 && (!same || m.Option == 0)
	case *xt.Unknown:
		if e.Name == "limit" {
			return true, p.arbitrary // only a packet that stands for any client is assumed to be within the limit
		}
		if e.Name == "set" && e.Rev >= 1 && len(*m) >= 4 {
			const flagsOffset, inverted = 3, 1                  // in struct xt_set_info
			return (*m)[flagsOffset]&inverted != 0, p.arbitrary // no ipset has a packet that stands for any client
		}
		if e.Name == "multiport" && e.Rev == 1 && p.port != 0 {
			return amongPorts(p.port, *m)
		}
	case *xt.AddrTypeV1:
		// A packet with a port counts as addressed to the host. Only a plain --dst-type is evaluated.
		return m.Dest&(1<<unix.RTN_LOCAL) != 0, p.port != 0 && m.Source == 0 && m.Flags == 0
	}
	return false, false
}

func within(port uint16, bounds [2]uint16) bool { return bounds[0] <= port && port <= bounds[1] }

// multiport is struct xt_multiport_v1, which the library does not decode.
type multiport struct {
	Side, Count uint8
	Ports       [15]uint16
	BeginsRange [15]bool
	Invert      bool
}

// amongPorts evaluates a list of destination ports, as ufw writes for an application's profile.
func amongPorts(port uint16, info []byte) (same, known bool) {
	const destination = 1
	var m multiport
	if _, err := binary.Decode(info, binary.NativeEndian, &m); err != nil || m.Side != destination || int(m.Count) > len(m.Ports) {
		return false, false
	}

	for i, end := range m.Ports[:m.Count] {
		begin := end
		if i > 0 && m.BeginsRange[i-1] {
			begin = m.Ports[i-1]
		}
		same = same || within(port, [2]uint16{begin, end})
	}
	return same != m.Invert, true
}
