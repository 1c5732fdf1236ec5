// Package ipam chooses addresses and subnets. It is pure: it holds no state, reads no clock and never asks the kernel.
//
// Callers derive the used addresses from their endpoint records, and the used subnets from their networks and routes.
// There is no separate allocation table that could fall out of step.
package ipam

import (
	"fmt"
	"math"
	"net"
	"net/netip"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/netdriver"
)

// Lowest returns the lowest address of s.Range, or of s.Prefix without a range, that is neither reserved nor used. The
// network address, the IPv4 broadcast address, the gateway and the auxiliary addresses are reserved. It returns
// errdefs.ErrResourceExhausted if no address is free.
func Lowest(s netdriver.Subnet, used func(netip.Addr) bool) (netip.Addr, error) {
	return search(s, used, poolOf(s).Addr(), netip.Addr.Next, poolOf(s).Contains)
}

// Highest is like Lowest, but searches from the top. It is used for preallocated addresses.
func Highest(s netdriver.Subnet, used func(netip.Addr) bool) (netip.Addr, error) {
	return search(s, used, lastOf(poolOf(s)), netip.Addr.Prev, poolOf(s).Contains)
}

// search steps from an address with next while among holds, and returns the first free one.
func search(
	s netdriver.Subnet, used func(netip.Addr) bool,
	from netip.Addr, next func(netip.Addr) netip.Addr, among func(netip.Addr) bool,
) (netip.Addr, error) {
	r := newReserved(s)
	pool := poolOf(s)
	for a := from; a.IsValid() && among(a); a = next(a) {
		if !r.has(a) && !used(a) {
			return a, nil
		}
	}
	return netip.Addr{}, fmt.Errorf("find a free address in %s: %w", pool, errdefs.ErrResourceExhausted)
}

// maxReserve is the most addresses of a network that are preallocated for one host.
const maxReserve = 8

// Check validates a requested address. It ignores s.Range, which limits only dynamic allocation. It returns
// errdefs.ErrInvalidArgument if addr is outside s. For a reserved address it returns errdefs.ErrPermissionDenied,
// because clients expect status 403 with "Address already in use".
func Check(s netdriver.Subnet, addr netip.Addr) error {
	addr = addr.Unmap()
	if !addr.IsValid() || !s.Prefix.Contains(addr) {
		return errdefs.ErrInvalidArgument.WithMessage(
			fmt.Sprintf("no configured subnet contains IP address %s", addr))
	}
	// In an IPAM plugin's pool only the gateway is reserved. Calico also assigns the first and the last address.
	if addr == s.Gateway || (s.Pool == "" && newReserved(s).has(addr)) {
		return errdefs.ErrPermissionDenied.WithMessage("Address already in use")
	}
	return nil
}

// Usage returns the number of allocatable addresses in s, and how many remain when used are taken. Both are math.MaxInt
// for a large IPv6 subnet.
func Usage(s netdriver.Subnet, used int) (total, free int) {
	pool := poolOf(s)
	host := pool.Addr().BitLen() - pool.Bits()
	if !pool.IsValid() || host < 0 {
		return 0, 0
	}
	if host >= 62 { // with this many host bits, the count nears or exceeds the range of an int
		return math.MaxInt, math.MaxInt
	}

	total = 1 << host
	for a := range newReserved(s) {
		if pool.Contains(a) {
			total--
		}
	}
	return total, max(total-used, 0)
}

// MAC returns the locally administered MAC for an address: 02:42 and its last four bytes. An address thus keeps its MAC
// when it moves, and neighbour caches stay valid.
func MAC(a netip.Addr) net.HardwareAddr {
	b := a.Unmap().AsSlice()
	if len(b) < 4 {
		return nil
	}
	return append(net.HardwareAddr{0x02, 0x42}, b[len(b)-4:]...)
}

// reserved is the set of addresses of a subnet that no endpoint ever gets.
type reserved map[netip.Addr]struct{}

func newReserved(s netdriver.Subnet) reserved {
	r := make(reserved, 3+len(s.Aux))
	add := func(a netip.Addr) {
		if a.IsValid() {
			r[a.Unmap()] = struct{}{}
		}
	}

	p := s.Prefix.Masked()
	if hasNetworkAddress(p) {
		add(p.Addr())
		if p.Addr().Is4() {
			add(lastOf(p))
		}
	}

	add(s.Gateway)
	for _, a := range s.Aux {
		add(a)
	}
	return r
}

func (r reserved) has(a netip.Addr) bool { _, ok := r[a]; return ok }

// hasNetworkAddress reports whether the first address of p is reserved. It is not in point-to-point subnets (RFC 3021
// for /31, RFC 6164 for /127) or single addresses.
func hasNetworkAddress(p netip.Prefix) bool { return p.Addr().BitLen()-p.Bits() >= 2 }

// poolOf returns the range for dynamic allocation.
func poolOf(s netdriver.Subnet) netip.Prefix {
	if s.Range.IsValid() {
		return s.Range.Masked()
	}
	return s.Prefix.Masked()
}

// lastOf returns the highest address of p, or the zero Addr if p is invalid.
func lastOf(p netip.Prefix) netip.Addr {
	if !p.IsValid() {
		return netip.Addr{}
	}
	b := p.Addr().AsSlice()
	for i := range b {
		switch host := (i+1)*8 - p.Bits(); {
		case host >= 8:
			b[i] = 0xff
		case host > 0:
			b[i] |= 1<<host - 1
		}
	}
	return addrOf(b)
}
