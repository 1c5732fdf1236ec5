package leases

import (
	"fmt"
	"net/netip"
	"sync"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/ipam"
)

// TestTakeGlobal takes addresses on five hosts at once: the lowest ones, none twice, and a freed one again.
func TestTakeGlobal(t *testing.T) {
	st := memstore.New()
	first := newHost(t, &link{Store: st}, "first")
	first.create(t, "ov", "10.0.0.0/24")
	const hosts, each = 5, 20
	var mu sync.Mutex
	taken := map[netip.Addr]string{}
	var wg sync.WaitGroup
	for i := range hosts {
		h := newHost(t, &link{Store: st}, fmt.Sprintf("host%d", i))
		wg.Go(func() {
			n, err := h.network(t.Context(), "ov")
			if err != nil {
				t.Error(err)
				return
			}

			for k := range each {
				l := User{Endpoint: fmt.Sprintf("%d-%d", i, k), Name: "c"}
				p, err := h.Take(t.Context(), n, ipam.Pools(n.Subnets)[0], netip.Addr{}, l)
				if err != nil {
					t.Error(err)
					return
				}
				mu.Lock()
				if other, twice := taken[p.Addr()]; twice {
					t.Errorf("%s was given to %s and %s", p, other, l.Endpoint)
				}
				taken[p.Addr()] = l.Endpoint
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	a := netip.MustParseAddr("10.0.0.2")
	for range hosts * each {
		if _, ok := taken[a]; !ok {
			t.Errorf("%s was left out", a)
		}
		a = a.Next()
	}

	n, err := first.network(t.Context(), "ov")
	if err != nil {
		t.Fatal(err)
	}

	if err := first.remove(t.Context(), n); !errdefs.IsPermissionDenied(err) {
		t.Errorf("removed while in use: %v", err)
	}

	free := netip.MustParseAddr("10.0.0.9")
	first.Release(t.Context(), n, free, "somebody else")
	if p, err := first.Take(t.Context(), n, ipam.Pools(n.Subnets)[0], free, User{}); err == nil {
		t.Errorf("%s was given back by a stranger", p)
	}

	first.Release(t.Context(), n, free, taken[free])
	if p, err := first.Take(t.Context(), n, ipam.Pools(n.Subnets)[0], netip.Addr{}, User{Endpoint: "e", Container: "gone"}); err != nil || p.Addr() != free {
		t.Errorf("took %s, %v; want %s", p, err, free)
	}

	// A lease of this host that no container stands behind is a crash's: it is found and given back.
	if err := first.Reconcile(t.Context()); err != nil {
		t.Fatal(err)
	}
	if p, err := first.Take(t.Context(), n, ipam.Pools(n.Subnets)[0], free, User{Endpoint: "f"}); err != nil || p.Addr() != free {
		t.Errorf("took %s, %v; want %s", p, err, free)
	}
}

func TestExhausted(t *testing.T) {
	h := newHost(t, &link{Store: memstore.New()}, "host")
	n := &catalog.Network{ID: "n", Name: "small", Scope: catalog.ScopeLocal, Subnets: []netdriver.Subnet{subnet(t, "10.9.0.0/30")}}
	if p, err := h.Take(t.Context(), n, ipam.Pools(n.Subnets)[0], netip.Addr{}, User{Endpoint: "a"}); err != nil || p.String() != "10.9.0.2/30" {
		t.Fatalf("%s, %v", p, err)
	}

	if _, err := h.Take(t.Context(), n, ipam.Pools(n.Subnets)[0], netip.Addr{}, User{Endpoint: "b"}); !errdefs.IsResourceExhausted(err) {
		t.Errorf("a full network: %v", err)
	}
	if _, err := h.Take(t.Context(), n, ipam.Pools(n.Subnets)[0], netip.MustParseAddr("10.9.0.2"), User{Endpoint: "b"}); !errdefs.IsPermissionDenied(err) {
		t.Errorf("a taken address: %v", err)
	}

	h.Release(t.Context(), n, netip.MustParseAddr("10.9.0.2"), "a")
	if _, err := h.Take(t.Context(), n, ipam.Pools(n.Subnets)[0], netip.Addr{}, User{Endpoint: "b"}); err != nil {
		t.Error(err)
	}
}
