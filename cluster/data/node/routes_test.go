package node

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"

	"github.com/minictl/minictl/testing/seeds"
)

// A router's table fits into a record. Every route stays covered, and the few private ones stay exact.
func TestMergeRoutes(t *testing.T) {
	private := []netip.Prefix{netip.MustParsePrefix("10.0.1.0/24"), netip.MustParsePrefix("10.0.1.1/32"), netip.MustParsePrefix("fd00:1::/64")}
	routes := slices.Clone(private)

	random := rand.New(rand.NewPCG(seeds.First(t), 2))
	octet := func() byte { return byte(random.UintN(256)) }
	for range 35_000 {
		four, six := netip.AddrFrom4([4]byte{11 + octet()%150, octet(), octet()}), netip.AddrFrom16([16]byte{0x2a, octet(), octet(), octet()})
		routes = append(routes, netip.PrefixFrom(four, 12+random.IntN(13)).Masked(), netip.PrefixFrom(six, 32+random.IntN(17)))
	}

	got := MergeRoutes(routes)
	if len(got) > maxRoutes || len(got) < maxRoutes/4 || !slices.IsSortedFunc(got, netip.Prefix.Compare) {
		t.Fatalf("%d routes: %v", len(got), got[:min(len(got), maxRoutes)])
	}
	for _, r := range routes {
		if !slices.ContainsFunc(got, func(p netip.Prefix) bool { return p.Bits() <= r.Bits() && p.Contains(r.Addr()) }) {
			t.Fatalf("nothing stands for %s", r)
		}
	}
	for _, r := range private {
		if !slices.Contains(got, r) {
			t.Errorf("%s was merged", r)
		}
	}

	slices.Reverse(routes)
	if !slices.Equal(got, MergeRoutes(routes)) {
		t.Error("the result depends on the order, so the record would be written again and again")
	}
}
