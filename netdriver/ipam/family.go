package ipam

import (
	"crypto/sha256"
	"fmt"
	"math"
	"net/netip"
	"slices"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/netdriver"
)

// Pool lists a network's subnets of one IP family, in allocation order.
type Pool []netdriver.Subnet

// Pools groups a network's subnets by family, IPv4 first. It omits a family without subnets.
func Pools(subnets []netdriver.Subnet) []Pool {
	var v4, v6 Pool
	for _, s := range subnets {
		if s.Prefix.Addr().Is4() {
			v4 = append(v4, s)
		} else {
			v6 = append(v6, s)
		}
	}

	var out []Pool
	for _, p := range []Pool{v4, v6} {
		if len(p) > 0 {
			out = append(out, p)
		}
	}
	return out
}

// Is6 reports whether the pool is IPv6.
func (p Pool) Is6() bool { return len(p) > 0 && p[0].Prefix.Addr().Is6() }

// Family returns "IPv4" or "IPv6".
func (p Pool) Family() string {
	if p.Is6() {
		return "IPv6"
	}
	return "IPv4"
}

// Assigns reports whether Lowest could return the address.
func (p Pool) Assigns(a netip.Addr) bool {
	s, ok := p.Holding(a)
	return ok && poolOf(s).Contains(a) && Check(s, a) == nil
}

// Lowest returns the lowest free address of the first subnet that has one.
func (p Pool) Lowest(used func(netip.Addr) bool) (netip.Addr, error) {
	for _, s := range p {
		if a, err := Lowest(s, used); err == nil {
			return a, nil
		}
	}
	return netip.Addr{}, fmt.Errorf("find a free %s address: %w", p.Family(), errdefs.ErrResourceExhausted)
}

// Highest returns the highest free address of the last subnet that has one.
func (p Pool) Highest(used func(netip.Addr) bool) (netip.Addr, error) {
	return p.fromLast(func(s netdriver.Subnet) (netip.Addr, error) { return Highest(s, used) })
}

func (p Pool) fromLast(find func(netdriver.Subnet) (netip.Addr, error)) (netip.Addr, error) {
	for _, s := range slices.Backward(p) {
		if a, err := find(s); err == nil {
			return a, nil
		}
	}
	return netip.Addr{}, fmt.Errorf("find a free %s address: %w", p.Family(), errdefs.ErrResourceExhausted)
}

// Holding returns the subnet that contains a.
func (p Pool) Holding(a netip.Addr) (netdriver.Subnet, bool) {
	for _, s := range p {
		if s.Prefix.Contains(a.Unmap()) {
			return s, true
		}
	}
	return netdriver.Subnet{}, false
}

// Check returns an error if a is outside the pool or reserved. See the function Check.
func (p Pool) Check(a netip.Addr) error {
	s, _ := p.Holding(a) // Check rejects every address for the zero Subnet
	return Check(s, a)
}

// Total returns the number of allocatable addresses, capped at math.MaxInt.
func (p Pool) Total() (total int) {
	for _, s := range p {
		n, _ := Usage(s, 0)
		if n > math.MaxInt-total {
			return math.MaxInt
		}
		total += n
	}
	return total
}

// ReserveSize returns how many addresses to preallocate for each host's future containers. The preallocated addresses
// of all hosts together take at most a quarter of the pool. A single host needs none.
func (p Pool) ReserveSize(hosts int) int {
	if hosts < 2 {
		return 0
	}
	return min(maxReserve, p.Total()/(4*hosts))
}

// ULA returns a unique local /48 (RFC 4193) to divide into /64s. Its global ID is hashed from seed, so that hosts or
// clusters that are connected later do not overlap.
func ULA(seed string) Block {
	sum := sha256.Sum256([]byte("minictl ULA " + seed))
	a := [16]byte{0: 0xfd}
	copy(a[1:6], sum[:])
	return Block{Base: netip.PrefixFrom(netip.AddrFrom16(a), 48), Size: 64}
}
