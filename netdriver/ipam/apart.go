package ipam

import (
	"crypto/sha256"
	"net/netip"

	"github.com/minictl/minictl/netdriver"
)

// The partitions of a split cluster see the same addresses as free. Lowest allocates from the bottom of a subnet and
// Highest from the top. The functions in this file start in between, at a position hashed from a seed, so that they are
// unlikely to conflict with either or with another partition. Each partition passes its own name as the seed.

// Apart returns a free address from the last subnet that has one, preferring its middle half. It searches upward from
// the seed's position, then downward. It returns errdefs.ErrResourceExhausted if no address is free.
func (p Pool) Apart(seed string, used func(netip.Addr) bool) (netip.Addr, error) {
	return p.fromLast(func(s netdriver.Subnet) (a netip.Addr, err error) {
		pool := poolOf(s)
		start := middle(pool, seed)
		inside := func(a netip.Addr) bool { return pool.Contains(a) && inMiddle(pool, a) }
		for _, among := range []func(netip.Addr) bool{inside, pool.Contains} {
			for _, next := range []func(netip.Addr) netip.Addr{netip.Addr.Next, netip.Addr.Prev} {
				if a, err = search(s, used, start, next, among); err == nil {
					return a, nil
				}
			}
		}
		return a, err
	})
}

// BlocksApart prepends to blocks the range that normal allocation reaches last: the upper half of the last block,
// starting at the seed's position. A Block is a range, Base, that is divided into subnets with the prefix length Size.
func BlocksApart(blocks []Block, seed string) []Block {
	if len(blocks) == 0 {
		return blocks
	}

	last := blocks[len(blocks)-1]
	if last.Base.Bits() >= last.Size { // the block is a single subnet, and cannot be halved
		return append([]Block{last}, blocks...)
	}

	upper := netip.PrefixFrom(toggled(last.Base.Masked().Addr(), last.Base.Bits()), last.Base.Bits()+1)
	place := within(upper, seed)
	out := []Block{{netip.PrefixFrom(place, last.Size).Masked(), last.Size}}
	// Cover the range above place with one prefix for each of its zero bits.
	for bits := last.Size; bits > upper.Bits(); bits-- {
		if p := netip.PrefixFrom(place, bits).Masked(); !isSet(p.Addr(), bits-1) {
			out = append(out, Block{netip.PrefixFrom(toggled(p.Addr(), bits-1), bits), last.Size})
		}
	}
	return append(append(out, Block{upper, last.Size}), blocks...)
}

// middle returns the seed's position in the middle half of p, or the first address if p has fewer than four.
func middle(p netip.Prefix, seed string) netip.Addr {
	if p.Addr().BitLen()-p.Bits() < 2 {
		return p.Addr()
	}
	a := within(p, seed)
	if !inMiddle(p, a) {
		a = toggled(a, p.Bits()+1)
	}
	return a
}

// inMiddle reports whether a is in the middle half of p, where exactly one of the first two host bits is set.
func inMiddle(p netip.Prefix, a netip.Addr) bool {
	return p.Addr().BitLen()-p.Bits() >= 2 && isSet(a, p.Bits()) != isSet(a, p.Bits()+1)
}

// within hashes seed to an address in p.
func within(p netip.Prefix, seed string) netip.Addr {
	sum := sha256.Sum256([]byte("minictl apart " + seed))
	a, last := p.Masked().Addr().AsSlice(), lastOf(p).AsSlice()
	for i := range a {
		a[i] |= sum[i] & (a[i] ^ last[i]) // the first and the last address differ in exactly the host bits
	}
	return addrOf(a)
}

// isSet reports whether a bit of a is set. Bit 0 is the most significant.
func isSet(a netip.Addr, bit int) bool { return a.AsSlice()[bit/8]&(0x80>>(bit%8)) != 0 }

func toggled(a netip.Addr, bit int) netip.Addr {
	b := a.AsSlice()
	b[bit/8] ^= 0x80 >> (bit % 8)
	return addrOf(b)
}

func addrOf(b []byte) netip.Addr {
	a, _ := netip.AddrFromSlice(b)
	return a
}
