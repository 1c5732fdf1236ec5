package nl

import (
	"context"
	"encoding/binary"
	"fmt"
	"iter"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	nfnl "github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// Flow is a conntrack entry. Without address translation, Reply is the reverse of Orig.
type Flow struct {
	Proto uint8 // IANA protocol number
	Orig  Tuple
	Reply Tuple
}

// Tuple is one direction of a Flow.
type Tuple struct{ Src, Dst netip.AddrPort }

// Connection summarizes a conntrack entry by its initiator (From) and its responder (By).
type Connection struct {
	From, By netip.Addr
	Proto    uint8 // IANA protocol number
	// Assured means that conntrack saw a sustained exchange in both directions.
	Assured bool
}

// Connections calls yield for each conntrack entry in the calling thread's network namespace, until yield returns
// false. The kernel lists entries in hash order, so any prefix is a fair sample.
func Connections(yield func(Connection) (more bool)) error {
	s, err := nfnl.Subscribe(unix.NETLINK_NETFILTER)
	if err != nil {
		return fmt.Errorf("open connection tracking: %w", err)
	}
	defer s.Close() // also aborts the dump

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
			if !yield(parseConnection(m.Data[nfnl.SizeofNfgenmsg:])) {
				return nil
			}
		}
	}
}

// parseConnection decodes a conntrack message (linux/netfilter/nfnetlink_conntrack.h).
func parseConnection(b []byte) (c Connection) {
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

// source decodes the source address and protocol of a tuple.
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

// attributes iterates over the types and values of netlink attributes.
func attributes(b []byte) iter.Seq2[int, []byte] {
	return func(yield func(int, []byte) bool) {
		for len(b) >= unix.SizeofNlAttr {
			size := int(binary.NativeEndian.Uint16(b))
			kind := int(binary.NativeEndian.Uint16(b[2:])) &^ (unix.NLA_F_NESTED | unix.NLA_F_NET_BYTEORDER)
			if size < unix.SizeofNlAttr || size > len(b) || !yield(kind, b[unix.SizeofNlAttr:size]) {
				return
			}
			paddedSize := (size + unix.NLA_ALIGNTO - 1) &^ (unix.NLA_ALIGNTO - 1)
			b = b[min(paddedSize, len(b)):]
		}
	}
}

// DeleteFlows deletes the matching conntrack entries in the calling thread's network namespace and returns their
// number. Each dump walks the table of all namespaces, and deleting takes a dump per IP family. So DeleteFlows first
// checks with a single dump whether any entry matches.
func DeleteFlows(ctx context.Context, match func(Flow) bool) (int, error) {
	if found, err := HasFlow(match); err == nil && !found {
		return 0, nil
	}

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

// Flows returns the conntrack entries of the calling thread's network namespace.
func Flows() ([]Flow, error) {
	entries, err := netlink.ConntrackTableList(netlink.ConntrackTable, unix.AF_UNSPEC)
	if err != nil {
		return nil, fmt.Errorf("list tracked connections: %w", err)
	}

	flows := make([]Flow, len(entries))
	for i, entry := range entries {
		flows[i] = flowOf(entry)
	}
	return flows, nil
}

// HasFlow reports whether any conntrack entry in the calling thread's network namespace matches.
func HasFlow(match func(Flow) bool) (bool, error) {
	flows, err := Flows()
	return slices.ContainsFunc(flows, match), err
}

// flowFilter adapts a function to netlink.CustomConntrackFilter.
type flowFilter func(Flow) bool

// MatchConntrackFlow implements netlink.CustomConntrackFilter.
func (f flowFilter) MatchConntrackFlow(c *netlink.ConntrackFlow) bool { return f(flowOf(c)) }

func flowOf(c *netlink.ConntrackFlow) Flow {
	return Flow{Proto: c.Forward.Protocol, Orig: tupleOf(c.Forward), Reply: tupleOf(c.Reverse)}
}

func tupleOf(t netlink.IPTuple) Tuple {
	return Tuple{Src: addrPort(t.SrcIP, t.SrcPort), Dst: addrPort(t.DstIP, t.DstPort)}
}

func addrPort(ip net.IP, port uint16) netip.AddrPort {
	a, _ := netip.AddrFromSlice(ip)
	return netip.AddrPortFrom(a.Unmap(), port)
}
