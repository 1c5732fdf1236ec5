package leases

import (
	"net/netip"
	"testing"

	"github.com/minictl/minictl/cluster"
)

// A store or a reserve that has gone back in time takes addresses for free that other hosts' containers have.
func TestAddressesInUseElsewhereAreSpared(t *testing.T) {
	hosts, ov := newHosts(t, 2)
	h := hosts[1]
	for _, a := range []string{"10.0.0.2", "10.0.0.49"} { // the lowest of the network, and of this host's reserve
		h.fake.records = append(h.fake.records, cluster.Owned{Owner: "host1", Record: cluster.Record{Address: netip.MustParseAddr(a), PrefixLen: 26}})
	}

	if a, err := h.run(t.Context(), ov, "from the store"); err != nil || a.String() != "10.0.0.3" {
		t.Errorf("%s, %v", a, err)
	}

	h.fake.sever(t)
	h.fake.leader = false
	if a, err := h.run(t.Context(), ov, "from the reserve"); err != nil || a.String() != "10.0.0.50" {
		t.Errorf("%s, %v", a, err)
	}
}
