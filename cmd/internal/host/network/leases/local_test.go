package leases

import (
	"net/netip"
	"sync"
	"testing"

	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/ipam"
)

func TestAddressesAreTakenUpBesideAnEnd(t *testing.T) {
	h := newHost(t, &link{Store: memstore.New()}, "a")
	n := &catalog.Network{ID: "n1", Scope: catalog.ScopeLocal, Subnets: []netdriver.Subnet{subnet(t, "10.1.0.0/24")}}
	pool := ipam.Pools(n.Subnets)[0]
	var wg sync.WaitGroup
	for i := range 100 {
		a, err := pool.Lowest(func(a netip.Addr) bool { return a.As4()[3] < byte(i+10) })
		if err != nil {
			t.Fatal(err)
		}
		ep := state.Endpoint{ID: state.NewID(), NetworkID: n.ID, Driver: netdriver.TypeBridge, Address: netip.PrefixFrom(a, 24)}
		wg.Go(func() { h.Local.Hold(n, ep) })
		wg.Go(func() { h.Release(t.Context(), n, a, ep.ID) })
	}
	wg.Wait()
}
