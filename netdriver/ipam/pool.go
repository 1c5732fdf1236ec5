package ipam

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/containerd/errdefs"
)

// Block is a range from which subnets of one size are allocated.
type Block struct {
	Base netip.Prefix
	Size int // prefix length of each subnet, in bits
}

// Check returns errdefs.ErrInvalidArgument if the range is invalid or the subnet size does not fit it.
func (b Block) Check() error {
	smallest := maxSubnetBits
	if b.Base.Addr().Is6() {
		smallest = maxSubnetBits6
	}
	switch {
	case !b.Base.IsValid() || b.Base.Addr().Is4In6():
		return errdefs.ErrInvalidArgument.WithMessage(fmt.Sprintf("invalid base pool %s: must be a range such as 10.20.0.0/16", b.Base))
	case b.Size < b.Base.Bits() || b.Size > smallest:
		return errdefs.ErrInvalidArgument.WithMessage(fmt.Sprintf("invalid subnet size %d for pool %s: must be from %d to %d",
			b.Size, b.Base, b.Base.Bits(), smallest))
	}
	return nil
}

// DefaultOverlay returns the default pools for networks that span hosts: /24s out of 10.0.0.0/8.
func DefaultOverlay() []Block {
	return []Block{{netip.MustParsePrefix("10.0.0.0/8"), 24}}
}

// The default prefix lengths, from docker and RFC 4291.
const (
	defaultSize  = 24
	defaultSize6 = 64
)

// DefaultSize returns the default prefix length for subnets of these ranges. See Blocks.
func DefaultSize(bases []netip.Prefix) int {
	if slices.ContainsFunc(bases, func(p netip.Prefix) bool { return p.Addr().Is4() }) {
		return defaultSize
	}
	return defaultSize6
}

// Blocks turns user-specified ranges into blocks with the prefix length size. If the ranges are of both families, size
// applies to IPv4, and IPv6 uses /64. Errors are errdefs.ErrInvalidArgument.
func Blocks(bases []netip.Prefix, size int) ([]Block, error) {
	out := make([]Block, 0, len(bases))
	hasIPv4 := DefaultSize(bases) == defaultSize
	for i, base := range bases {
		size := size
		if hasIPv4 && base.Addr().Is6() {
			size = max(defaultSize6, base.Bits())
		}
		if err := (Block{base, size}).Check(); err != nil {
			return nil, err
		}
		for _, other := range bases[:i] {
			if other.Overlaps(base) {
				return nil, errdefs.ErrInvalidArgument.WithMessage(fmt.Sprintf("base pools %s and %s overlap", other, base))
			}
		}
		out = append(out, Block{base.Masked(), size})
	}
	return out, nil
}

// The prefix lengths of the smallest useful subnets, which hold a gateway and at least five containers.
const (
	maxSubnetBits  = 29
	maxSubnetBits6 = 125
)

// DefaultLocal returns docker's default pools for single-host networks, without the default bridge's 172.17.0.0/16.
func DefaultLocal() []Block {
	return []Block{
		{netip.MustParsePrefix("172.18.0.0/16"), 16},
		{netip.MustParsePrefix("172.19.0.0/16"), 16},
		{netip.MustParsePrefix("172.20.0.0/14"), 16},
		{netip.MustParsePrefix("172.24.0.0/14"), 16},
		{netip.MustParsePrefix("172.28.0.0/14"), 16},
		{netip.MustParsePrefix("192.168.0.0/16"), 20},
	}
}

// NextPool returns the first subnet of blocks that overlaps neither a taken subnet nor a route, or
// errdefs.ErrResourceExhausted. It skips invalid blocks.
//
// A route does not mean that all of its addresses are in use: a VPN may route half the address space. If the routes
// leave nothing free, NextPool ignores the widest ones, then the next widest, and so on. Routes no wider than a subnet
// always count.
//
// The search skips over each obstacle as a whole, so sorting the obstacles dominates its cost.
func NextPool(blocks []Block, taken, routes []netip.Prefix) (netip.Prefix, error) {
	for _, wide := range widths(routes) {
		for _, b := range blocks {
			obstacles := slices.Clone(taken)
			for _, r := range routes {
				// This round ignores routes with a prefix length of up to wide, if they are wider than a subnet.
				if r.Bits() > min(wide, b.Size-1) {
					obstacles = append(obstacles, r)
				}
			}
			if p, ok := firstFree(b, obstacles); ok {
				return p, nil
			}
		}
	}

	return netip.Prefix{}, errdefs.ErrResourceExhausted.WithMessage(
		"all predefined address pools have been fully subnetted: give the network a range of its own with --subnet")
}

// NextPoolAvoiding is like NextPool, but also tries to avoid the ranges that are only presumed to be in use, such as a
// cloud provider's private network. Avoiding the routes takes precedence over avoiding the presumed ranges.
func NextPoolAvoiding(blocks []Block, taken, routes, presumed []netip.Prefix) (netip.Prefix, error) {
	first, err := NextPool(blocks, taken, routes)
	if err != nil {
		return first, err
	}

	routed := func(p netip.Prefix) bool { return slices.ContainsFunc(routes, p.Overlaps) }
	preferred, err := NextPool(blocks, slices.Concat(taken, presumed), routes)
	if err != nil || (routed(preferred) && !routed(first)) {
		return first, nil
	}
	return preferred, nil
}

// widths returns 0 and the routes' distinct prefix lengths, in ascending order.
func widths(routes []netip.Prefix) []int {
	out := []int{0}
	for _, r := range routes {
		out = append(out, r.Bits())
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// firstFree returns the lowest subnet of b that overlaps no taken prefix.
func firstFree(b Block, taken []netip.Prefix) (netip.Prefix, bool) {
	base := b.Base.Masked()
	if !base.IsValid() || b.Size < base.Bits() || b.Size > base.Addr().BitLen() {
		return netip.Prefix{}, false
	}

	obstacles := inside(base, taken)
	end := lastOf(base)
	for at := base.Addr(); at.IsValid() && at.Compare(end) <= 0; {
		c := netip.PrefixFrom(at, b.Size)
		// A prefix that ends before this candidate cannot overlap a later one.
		for len(obstacles) > 0 && lastOf(obstacles[0]).Less(at) {
			obstacles = obstacles[1:]
		}
		if len(obstacles) == 0 || !obstacles[0].Overlaps(c) {
			return c, true
		}

		// The wider of the two ends on a subnet boundary, so the next candidate is aligned.
		next := lastOf(c)
		if l := lastOf(obstacles[0]); next.Less(l) {
			next = l
		}
		at = next.Next()
	}
	return netip.Prefix{}, false
}

// inside returns the prefixes that overlap base, sorted by first address and then widest first.
func inside(base netip.Prefix, taken []netip.Prefix) []netip.Prefix {
	var obstacles []netip.Prefix
	for _, t := range taken {
		if t.IsValid() && t.Bits() > 0 && t.Overlaps(base) {
			obstacles = append(obstacles, t.Masked())
		}
	}
	slices.SortFunc(obstacles, func(a, b netip.Prefix) int {
		if c := a.Addr().Compare(b.Addr()); c != 0 {
			return c
		}
		return a.Bits() - b.Bits()
	})
	return obstacles
}
