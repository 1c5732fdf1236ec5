package leases

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/ipam"
)

// TestReserveOfBothFamilies: a host that is cut off gives an address of each family, and what it gives is its own.
func TestReserveOfBothFamilies(t *testing.T) {
	ctx := t.Context()
	hosts, _ := newHosts(t, 2)
	dual := hosts[0].create(t, "dual", "10.6.0.0/24", "fd00:6::/64")
	take := func(h *host, endpoint string) string {
		t.Helper()
		n, err := h.network(ctx, dual.ID)
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, pool := range ipam.Pools(n.Subnets) {
			p, err := h.Take(ctx, n, pool, netip.Addr{}, User{Container: state.NewID(), Name: endpoint, Endpoint: endpoint})
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, p.String())
		}
		return strings.Join(got, " ")
	}

	if got := take(hosts[0], "a"); got != "10.6.0.2/24 fd00:6::2/64" {
		t.Errorf("while somebody decides: %s", got)
	}

	hosts[1].fake.sever(t)
	hosts[1].fake.leader = false
	if got := take(hosts[1], "b"); got != "10.6.0.239/24 fd00:6::ffff:ffff:ffff:fff0/64" {
		t.Errorf("without a leader: %s", got)
	}
	if got := take(hosts[1], "c"); got != "10.6.0.240/24 fd00:6::ffff:ffff:ffff:fff1/64" {
		t.Errorf("the next: %s", got)
	}

	held, err := hosts[0].readLeasesFromLeader(ctx, dual.ID)
	if err != nil {
		t.Fatal(err)
	}

	for _, a := range []string{"10.6.0.239", "fd00:6::ffff:ffff:ffff:fff0"} {
		if l := held[netip.MustParseAddr(a)]; l.Node != hosts[1].cfg.NodeName {
			t.Errorf("%s is %+v in the store", a, l)
		}
	}
}

// TestPlanOfBothFamilies: each pool has its own reserve, and a reserved address of none of them is given back.
func TestPlanOfBothFamilies(t *testing.T) {
	stray, kept := netip.MustParseAddr("10.99.0.1"), netip.MustParseAddr("10.6.0.14")
	f := view{
		self: "me", pools: ipam.Pools([]netdriver.Subnet{subnet(t, "10.6.0.0/28"), subnet(t, "fd00:6::/64")}), size: func(ipam.Pool) int { return 2 },
		held: map[netip.Addr]lease{stray: {Node: "me"}, kept: {Node: "me"}}, reserve: map[netip.Addr]lease{stray: {}, kept: {}},
		busy: func(string) bool { return false },
	}
	steps, conflicts := plan(f)
	var got []string
	for _, s := range steps {
		word := "put "
		if s.put == nil {
			word = "delete "
		}
		got = append(got, word+s.addr.String())
	}

	want := "put 10.6.0.13; put fd00:6::ffff:ffff:ffff:ffff; put fd00:6::ffff:ffff:ffff:fffe; delete 10.99.0.1"
	if s := strings.Join(got, "; "); s != want || len(conflicts) > 0 {
		t.Errorf("steps %q, want %q; conflicts %v", s, want, conflicts)
	}
}
