package nft

import (
	"encoding/binary"
	"net/netip"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// Reg1 is the first of the kernel's 16-byte registers. The expressions of this package work on it.
const Reg1 = unix.NFT_REG_1

// Family holds the parameters that differ between IPv4 and IPv6.
type Family struct {
	Suffix   string // for the names of sets
	NFProto  byte
	Src, Dst uint32 // offsets of the addresses in the IP header
	AddrLen  uint32 // in bytes
	AddrType nftables.SetDatatype
}

// The IP families (RFC 791, RFC 8200).
var (
	IPv4 = Family{Suffix: "4", NFProto: unix.NFPROTO_IPV4, Src: 12, Dst: 16, AddrLen: 4, AddrType: nftables.TypeIPAddr}
	IPv6 = Family{Suffix: "6", NFProto: unix.NFPROTO_IPV6, Src: 8, Dst: 24, AddrLen: 16, AddrType: nftables.TypeIP6Addr}
)

// FamilyOf returns the family of an address.
func FamilyOf(a netip.Addr) Family {
	if a.Is4() {
		return IPv4
	}
	return IPv6
}

// Contains reports whether a belongs to the family.
func (f Family) Contains(a netip.Addr) bool { return a.Is4() == (f.NFProto == unix.NFPROTO_IPV4) }

// Match matches the family's packets.
func (f Family) Match() []expr.Any {
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyNFPROTO, Register: Reg1},
		&expr.Cmp{Op: expr.CmpOpEq, Register: Reg1, Data: []byte{f.NFProto}},
	}
}

// Load loads the address at offset, which is f.Src or f.Dst, into a register.
func (f Family) Load(offset, reg uint32) expr.Any {
	return &expr.Payload{DestRegister: reg, Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: f.AddrLen}
}

// CtBits matches packets whose conntrack field key has any of the bits set.
func CtBits(key expr.CtKey, bits uint32) []expr.Any {
	return []expr.Any{
		&expr.Ct{Key: key, Register: Reg1},
		&expr.Bitwise{SourceRegister: Reg1, DestRegister: Reg1, Len: 4, Mask: Native(bits), Xor: Native(0)},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: Reg1, Data: Native(0)},
	}
}

// MapLookup replaces the key in Reg1 by its value in the map s. A missing key ends the rule.
func MapLookup(s *nftables.Set) *expr.Lookup {
	return &expr.Lookup{SourceRegister: Reg1, DestRegister: Reg1, IsDestRegSet: true, SetName: s.Name, SetID: s.ID}
}

// Native encodes v in host byte order.
func Native(v uint32) []byte { return binary.NativeEndian.AppendUint32(nil, v) }
