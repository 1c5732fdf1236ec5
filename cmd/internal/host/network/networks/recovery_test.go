package networks_test

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/host/hosttest"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/network/networks"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/netdriver"
)

// TestRecoveryPending checks that the partitions of a split cluster choose different subnets and VXLAN identifiers.
func TestRecoveryPending(t *testing.T) {
	nets, vnis := map[netip.Prefix]string{}, map[uint32]string{}
	for _, part := range []struct {
		epoch    string
		cautious bool
	}{{"1.00000000", false}, {"2.12345678", true}, {"2.89abcdef", true}} {
		hosts, _ := hosttest.NewCluster(t, 2)
		h := hosts[1]
		h.Cluster.InEpoch, h.Cluster.Partitioned = part.epoch, part.cautious
		for i := range 2 {
			n := &catalog.Network{ID: state.NewID(), Name: fmt.Sprint("net", i), Driver: netdriver.TypeOverlay, Scope: catalog.ScopeGlobal}
			if err := h.Networks.Global.Create(t.Context(), n); err != nil {
				t.Fatal(err)
			}
			p := n.Subnets[0].Prefix
			if nets[p] != "" || vnis[n.VNI] != "" {
				t.Errorf("%s and %d: %s in %q and %q, too", p, n.VNI, part.epoch, nets[p], vnis[n.VNI])
			}
			nets[p], vnis[n.VNI] = part.epoch, part.epoch
		}
	}
}

// TestUnheard checks that a host without a leader reports that an unknown network may exist, and fails to remove it.
func TestUnheard(t *testing.T) {
	ctx := t.Context()
	hosts, _ := hosttest.NewCluster(t, 2)
	h1, h2 := hosts[0], hosts[1]
	look := func() error {
		_, err := h2.Catalog.Find(ctx, "new")
		return err
	}
	if err := look(); !errdefs.IsNotFound(err) || err.Error() != "network new not found" {
		t.Errorf("when the other is asked: %v", err)
	}

	h2.LocalStore.Cut(t)
	h2.Cluster.NoLeader = true
	h2.Cluster.Hosts = []cluster.Member{{Node: cluster.Node{ID: "host1", Name: "host1", Addr: netip.MustParseAddrPort("192.0.2.1:7946")}, Voter: true}}
	n := &catalog.Network{
		ID: state.NewID(), Name: "new", Driver: netdriver.TypeOverlay, Scope: catalog.ScopeGlobal,
	}
	if err := h1.Networks.Global.Create(ctx, n); err != nil {
		t.Fatal(err)
	}

	want := "network new not found on this host, which may not have heard of it: host1 (192.0.2.1), which votes in this cluster, has not been heard"
	if err := look(); !errdefs.IsNotFound(err) || !strings.HasPrefix(err.Error(), want) {
		t.Errorf("cut off: %v", err)
	}

	if err := h2.Networks.NetworkRemove(ctx, "new"); !errdefs.IsUnavailable(err) || errdefs.IsNotFound(err) || !strings.HasPrefix(err.Error(), want) {
		t.Errorf("removing it: %v", err)
	}
}

// TestKeepOwnNetworks checks that networks created by an isolated former leader are added to the cluster, unless they
// conflict with the cluster's networks.
func TestKeepOwnNetworks(t *testing.T) {
	ctx := t.Context()
	hosts, _ := hosttest.NewCluster(t, 2)
	h := hosts[0]
	for _, n := range []*catalog.Network{
		{ID: "1", Name: "solo", VNI: 300, Subnets: hosttest.Subnet(t, "10.5.0.0/24")},
		{ID: "2", Name: "ov", VNI: 301, Subnets: hosttest.Subnet(t, "10.6.0.0/24")},
		{ID: "3", Name: "same-vni", VNI: networks.FirstVNI, Subnets: hosttest.Subnet(t, "10.7.0.0/24")},
		{ID: "4", Name: "same-subnet", VNI: 302, Subnets: hosttest.Subnet(t, "10.0.0.0/28")},
	} {
		n.Driver, n.Scope = netdriver.TypeOverlay, catalog.ScopeGlobal
		b, err := json.Marshal(n)
		if err != nil {
			t.Fatal(err)
		}
		h.Cluster.Unmerged = append(h.Cluster.Unmerged, cluster.Leftover{Pair: store.Pair{Key: catalog.KeyNetwork + n.ID, Value: b}})
	}

	if err := h.Reconciler.Reconcile(ctx); err != nil {
		t.Fatal(err)
	}

	all, _, err := hosts[1].Catalog.Global(ctx, true)
	var got []string
	for _, n := range all {
		got = append(got, n.Name)
	}

	slices.Sort(got)
	if err != nil || strings.Join(got, " ") != "ov solo" || h.Cluster.Unmerged != nil {
		t.Errorf("%v, %v, left %v", got, err, h.Cluster.Unmerged)
	}
	if _, reserves, err := h.Leases.Used(ctx, &catalog.Network{ID: "1", Scope: catalog.ScopeGlobal}, nil); err != nil || len(reserves["host2"]) == 0 {
		t.Errorf("no reserves on the network that was kept: %v, %v", reserves, err)
	}
}
