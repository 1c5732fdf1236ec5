package firewall

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/nft"
)

// This file builds the nftables expressions that the plan uses. They are encoded as nft would encode them, so that `nft
// list table` prints them in their familiar form.

// Register 1 is the first of the kernel's 16-byte registers. Registers 8 to 23 address the same memory in 4-byte words,
// which is how concatenated keys are assembled.
const (
	reg1  = nft.Reg1
	word0 = 8 // the same memory as reg1
)

// Bits of a connection's status (linux/netfilter/nf_conntrack_common.h).
const (
	ipsConfirmed = 1 << 3 // its first packet has passed all hooks
	ipsDstNat    = 1 << 5 // its destination was rewritten
)

// rule joins matches and statements into one rule.
func rule(parts ...[]expr.Any) []expr.Any { return slices.Concat(parts...) }

func equals(b ...byte) expr.Any  { return &expr.Cmp{Op: expr.CmpOpEq, Register: reg1, Data: b} }
func differs(b ...byte) expr.Any { return &expr.Cmp{Op: expr.CmpOpNeq, Register: reg1, Data: b} }
func bePort(port uint16) []byte  { return binary.BigEndian.AppendUint16(nil, port) }

// ifname pads an interface name with zeros, as the kernel stores it.
func ifname(name string) []byte {
	return append([]byte(name), make([]byte, unix.IFNAMSIZ-len(name))...)
}

// padded pads b to a whole number of 4-byte register words.
func padded(b []byte) []byte { return append(b, make([]byte, -len(b)&3)...) }

func verdict(k expr.VerdictKind) []expr.Any { return []expr.Any{&expr.Verdict{Kind: k}} }
func jump(chain string) []expr.Any {
	return []expr.Any{&expr.Verdict{Kind: expr.VerdictJump, Chain: chain}}
}

func goTo(chain string) []expr.Any {
	return []expr.Any{&expr.Verdict{Kind: expr.VerdictGoto, Chain: chain}}
}

func accept() []expr.Any     { return verdict(expr.VerdictAccept) }
func drop() []expr.Any       { return verdict(expr.VerdictDrop) }
func masquerade() []expr.Any { return []expr.Any{&expr.Masq{}} }
func notrack() []expr.Any    { return []expr.Any{&expr.Notrack{}} }

func in(s *nftables.Set) expr.Any {
	return &expr.Lookup{SourceRegister: reg1, SetName: s.Name, SetID: s.ID}
}

func notIn(s *nftables.Set) expr.Any {
	return &expr.Lookup{SourceRegister: reg1, SetName: s.Name, SetID: s.ID, Invert: true}
}

func meta(key expr.MetaKey, reg uint32) expr.Any { return &expr.Meta{Key: key, Register: reg} }

func iifIn(s *nftables.Set) []expr.Any { return []expr.Any{meta(expr.MetaKeyIIFNAME, reg1), in(s)} }
func oifIn(s *nftables.Set) []expr.Any { return []expr.Any{meta(expr.MetaKeyOIFNAME, reg1), in(s)} }

func notLoopbackInterface() []expr.Any {
	return []expr.Any{meta(expr.MetaKeyIIFNAME, reg1), differs(ifname("lo")...)}
}

// pairIn matches a packet's input and output interface. The kernel cannot compare two registers, so "the same bridge"
// is expressed as a set of pairs.
func pairIn(s *nftables.Set) []expr.Any {
	return []expr.Any{meta(expr.MetaKeyIIFNAME, reg1), meta(expr.MetaKeyOIFNAME, reg1+1), in(s)}
}

// oifSource matches a packet's output interface and source address.
func (f fam) oifSource(s *nftables.Set) []expr.Any {
	return []expr.Any{meta(expr.MetaKeyOIFNAME, reg1), f.Load(f.Src, reg1+1), in(s)}
}

// fam adds the firewall's expressions to an IP family.
type fam struct{ nft.Family }

var families = []fam{{nft.IPv4}, {nft.IPv6}}

// onLinkOnly matches packets to link-local addresses, fe80::/10 (RFC 4291).
func (f fam) onLinkOnly() []expr.Any {
	return append(f.Match(),
		&expr.Payload{DestRegister: reg1, Base: expr.PayloadBaseNetworkHeader, Offset: f.Dst, Len: 2},
		&expr.Bitwise{SourceRegister: reg1, DestRegister: reg1, Len: 2, Mask: []byte{0xff, 0xc0}, Xor: []byte{0, 0}},
		equals(0xfe, 0x80))
}

// multicast matches packets to ff00::/8.
func (f fam) multicast() []expr.Any {
	return append(f.Match(),
		&expr.Payload{DestRegister: reg1, Base: expr.PayloadBaseNetworkHeader, Offset: f.Dst, Len: 1}, equals(0xff))
}

// local matches packets for an address of this host. It asks the routing table, so address changes need no new rules.
func local() []expr.Any {
	return []expr.Any{
		&expr.Fib{Register: reg1, ResultADDRTYPE: true, FlagDADDR: true},
		equals(nft.Native(unix.RTN_LOCAL)...),
	}
}

// loadPort loads the destination port into a register.
func loadPort(reg uint32) expr.Any {
	return &expr.Payload{DestRegister: reg, Base: expr.PayloadBaseTransportHeader, Offset: 2, Len: 2}
}

// keyAny loads the lookup key of a port that is published on all host addresses: the protocol and the destination port.
func keyAny() []expr.Any { return []expr.Any{meta(expr.MetaKeyL4PROTO, reg1), loadPort(word0 + 1)} }

// keyAddr loads the lookup key of a port on one address: the protocol, the destination address and the destination
// port.
func (f fam) keyAddr() []expr.Any {
	return []expr.Any{meta(expr.MetaKeyL4PROTO, reg1), f.Load(f.Dst, word0+1), loadPort(word0 + 1 + f.AddrLen/4)}
}

// dnat rewrites the destination to the address and port that s maps register 1 to. A missing key ends the rule.
func (f fam) dnat(s *nftables.Set) []expr.Any {
	return []expr.Any{
		nft.MapLookup(s),
		&expr.NAT{Type: expr.NATTypeDestNAT, Family: uint32(f.NFProto), RegAddrMin: reg1, RegProtoMin: word0 + f.AddrLen/4},
	}
}

// dnatKeepPort is like dnat, but rewrites only the address.
func (f fam) dnatKeepPort(s *nftables.Set) []expr.Any {
	return []expr.Any{
		nft.MapLookup(s),
		&expr.NAT{Type: expr.NATTypeDestNAT, Family: uint32(f.NFProto), RegAddrMin: reg1},
	}
}

// snat rewrites the source address as s maps it. A missing key ends the rule.
func (f fam) snat(s *nftables.Set) []expr.Any {
	return append([]expr.Any{f.Load(f.Src, reg1)}, f.snatTo(s)...)
}

// snatTo rewrites the source to the address that s maps register 1 to.
func (f fam) snatTo(s *nftables.Set) []expr.Any {
	return []expr.Any{
		nft.MapLookup(s),
		&expr.NAT{Type: expr.NATTypeSourceNAT, Family: uint32(f.NFProto), RegAddrMin: reg1},
	}
}

// icmp matches the family's ICMP.
func (f fam) icmp() []expr.Any {
	proto := byte(unix.IPPROTO_ICMP)
	if f.AddrLen == 16 {
		proto = unix.IPPROTO_ICMPV6
	}
	return append(f.Match(), meta(expr.MetaKeyL4PROTO, reg1), equals(proto))
}

// loopback matches addresses of 127.0.0.0/8 at the offset.
func (f fam) loopback(offset uint32) []expr.Any {
	return append(f.Match(),
		&expr.Payload{DestRegister: reg1, Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: 1},
		equals(127))
}

// toLoopback6 matches packets for ::1.
func (f fam) toLoopback6() []expr.Any {
	return append(f.Match(), f.Load(f.Dst, reg1), equals(netip.IPv6Loopback().AsSlice()...))
}

func ctState(bits uint32) []expr.Any { return nft.CtBits(expr.CtKeySTATE, bits) }
func ctDNAT() []expr.Any             { return nft.CtBits(expr.CtKeySTATUS, ipsDstNat) }

// established matches packets in the conntrack states ESTABLISHED and RELATED.
func established() []expr.Any { return ctState(expr.CtStateBitESTABLISHED | expr.CtStateBitRELATED) }

// noDNAT matches packets of connections whose destination was not rewritten.
func noDNAT() []expr.Any { return noneOf(ctDNAT()) }

// unconfirmed matches the first packet of a connection.
func unconfirmed() []expr.Any { return noneOf(nft.CtBits(expr.CtKeySTATUS, ipsConfirmed)) }

// noneOf negates a match built by nft.CtBits, by replacing its final "is not 0" comparison with "is 0".
func noneOf(bits []expr.Any) []expr.Any {
	return append(bits[:len(bits)-1], equals(nft.Native(0)...))
}

func udpTo(port uint16) []expr.Any {
	return []expr.Any{meta(expr.MetaKeyL4PROTO, reg1), equals(unix.IPPROTO_UDP), loadPort(reg1), equals(bePort(port)...)}
}

// perElement applies a stateful expression separately for each key in register 1, adding new keys to s.
func perElement(s *nftables.Set, e expr.Any) expr.Any {
	return &expr.Dynset{SrcRegKey: reg1, SetName: s.Name, SetID: s.ID, Operation: unix.NFT_DYNSET_OP_UPDATE, Exprs: []expr.Any{e}}
}

func reject(kind uint32, code uint8) []expr.Any {
	return []expr.Any{&expr.Reject{Type: kind, Code: code}}
}
