package nl

import (
	"context"
	"encoding/binary"
	"fmt"
	"iter"
	"net"
	"net/netip"

	"github.com/vishvananda/netlink"
	nfnl "github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// Flow is one tracked connection, by the addresses of its two directions. Without address translation Reply is Orig
// turned round.
type Flow struct {
	Proto uint8 // IANA protocol number
	Orig  Tuple
	Reply Tuple
}

// Tuple is one direction of a Flow.
type Tuple struct{ Src, Dst netip.AddrPort }

// Begun is one tracked connection, by who began it and who answers.
type Begun struct {
	From, By netip.Addr
	Proto    uint8 // IANA protocol number
	// Assured says that both sides have gone on talking: From is no address that somebody made up.
	Assured bool
}

// Connections hands over the tracked connections of the calling thread's network namespace until see has had enough. The kernel
// lists them by their places in a hash table, so that the first thousands are a fair sample of all.
func Connections(see func(Begun) (more bool)) error {
	s, err := nfnl.Subscribe(unix.NETLINK_NETFILTER)
	if err != nil {
		return fmt.Errorf("open connection tracking: %w", err)
	}
	defer s.Close() // which ends the listing, too
	req := nfnl.NewNetlinkRequest(int(netlink.ConntrackTable)<<8|nfnl.IPCTNL_MSG_CT_GET, unix.NLM_F_DUMP)
	req.AddData(&nfnl.Nfgenmsg{NfgenFamily: unix.AF_UNSPEC, Version: nfnl.NFNETLINK_V0})
	if err := s.Send(req); err != nil {
		return fmt.Errorf("list tracked connections: %w", err)
	}

	for {
		msgs, _, err := s.Receive()
		if err != nil {
			return fmt.Errorf("list tracked connections: %w", err)
		}

		for _, m := range msgs {
			switch m.Header.Type {
			case unix.NLMSG_DONE:
				return nil
			case unix.NLMSG_ERROR:
				return fmt.Errorf("list tracked connections: %w", unix.Errno(-int32(binary.NativeEndian.Uint32(m.Data))))
			}
			if !see(begun(m.Data[nfnl.SizeofNfgenmsg:])) {
				return nil
			}
		}
	}
}

// begun reads what the kernel tells of a connection (linux/netfilter/nfnetlink_conntrack.h).
func begun(b []byte) (c Begun) {
	const assured = 1 << 2 // IPS_ASSURED of linux/netfilter/nf_conntrack_common.h
	for kind, value := range attributes(b) {
		switch kind {
		case nfnl.CTA_TUPLE_ORIG:
			c.From, c.Proto = source(value)
		case nfnl.CTA_TUPLE_REPLY:
			c.By, _ = source(value)
		case nfnl.CTA_STATUS:
			c.Assured = binary.BigEndian.Uint32(value)&assured != 0
		}
	}
	return c
}

// source reads who sends in one direction of a connection, and by which protocol.
func source(tuple []byte) (a netip.Addr, proto uint8) {
	for kind, part := range attributes(tuple) {
		for k, value := range attributes(part) {
			switch {
			case kind == nfnl.CTA_TUPLE_IP && (k == nfnl.CTA_IP_V4_SRC || k == nfnl.CTA_IP_V6_SRC):
				a, _ = netip.AddrFromSlice(value)
			case kind == nfnl.CTA_TUPLE_PROTO && k == nfnl.CTA_PROTO_NUM:
				proto = value[0]
			}
		}
	}
	return a, proto
}

// attributes goes through netlink's attributes: the kind of each, and what it holds.
func attributes(b []byte) iter.Seq2[int, []byte] {
	return func(yield func(int, []byte) bool) {
		for len(b) >= unix.SizeofNlAttr {
			size := int(binary.NativeEndian.Uint16(b))
			kind := int(binary.NativeEndian.Uint16(b[2:])) &^ (unix.NLA_F_NESTED | unix.NLA_F_NET_BYTEORDER)
			if size < unix.SizeofNlAttr || size > len(b) || !yield(kind, b[unix.SizeofNlAttr:size]) {
				return
			}
			b = b[min((size+3)&^3, len(b)):]
		}
	}
}

// DeleteFlows removes the tracked connections that match says, in the calling thread's network namespace, and counts
// them. The cost is one dump of the whole connection table, so call it for changes, not for packets.
func DeleteFlows(ctx context.Context, match func(Flow) bool) (int, error) {
	var n uint
	for _, family := range []netlink.InetFamily{netlink.FAMILY_V4, netlink.FAMILY_V6} {
		if err := ctx.Err(); err != nil {
			return int(n), err
		}
		got, err := netlink.ConntrackDeleteFilters(netlink.ConntrackTable, family, flowFilter(match))
		n += got
		if err != nil {
			return int(n), fmt.Errorf("delete tracked connections: %w", err)
		}
	}
	return int(n), nil
}

// flowFilter lets a plain function stand where the library wants an interface.
type flowFilter func(Flow) bool

// MatchConntrackFlow implements netlink.CustomConntrackFilter.
func (f flowFilter) MatchConntrackFlow(c *netlink.ConntrackFlow) bool {
	return f(Flow{Proto: c.Forward.Protocol, Orig: tupleOf(c.Forward), Reply: tupleOf(c.Reverse)})
}

func tupleOf(t netlink.IPTuple) Tuple {
	return Tuple{Src: addrPort(t.SrcIP, t.SrcPort), Dst: addrPort(t.DstIP, t.DstPort)}
}

func addrPort(ip net.IP, port uint16) netip.AddrPort {
	a, _ := netip.AddrFromSlice(ip)
	return netip.AddrPortFrom(a.Unmap(), port)
}
