package leases

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/netdriver/ipam"
)

func TestRememberedAddressesComeLast(t *testing.T) {
	at := func(last byte) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, last}) }
	pool := ipam.Pool{{Prefix: netip.PrefixFrom(at(0), 29), Gateway: at(1)}}
	addressHistory := history{
		kept:  map[netip.Addr]object.KeptAddress{at(2): {Rev: 2}, at(3): {Rev: 1}, at(99): {Rev: 1}},
		freed: map[netip.Addr]store.Revision{at(4): 9, at(5): 8},
	}

	var order []netip.Addr
	for {
		a, err := addressHistory.choose(pool, func(a netip.Addr) bool { return slices.Contains(order, a) })
		if err != nil {
			break
		}
		order = append(order, a)
	}
	if want := []netip.Addr{at(6), at(5), at(4), at(3), at(2)}; !slices.Equal(order, want) {
		t.Errorf("assigned %v, want %v", order, want)
	}
}

func TestHistoryOfALargeSubnetIsBounded(t *testing.T) {
	pool := ipam.Pool{{Prefix: netip.MustParsePrefix("fd00::/64")}}
	addressHistory := history{freed: map[netip.Addr]store.Revision{}}
	for rev := range store.Revision(2 * maxFreed) {
		a, err := addressHistory.choose(pool, func(netip.Addr) bool { return false })
		if err != nil {
			t.Fatal(err)
		}
		addressHistory.freed[a] = rev + 1
	}
	if len(addressHistory.freed) != maxFreed {
		t.Errorf("%d addresses were used", len(addressHistory.freed))
	}
}
