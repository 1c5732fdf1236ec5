package leases

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"testing"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/runtime/container"
)

// TestRecoveryPending: after a takeover the missing hosts may still be giving addresses, and another one may have taken over, too: what
// each part gives, and sets aside for a host that joins it, the others do not.
func TestRecoveryPending(t *testing.T) {
	ctx := t.Context()
	addrs := map[netip.Addr]string{}
	for _, part := range []struct {
		epoch    string
		cautious bool
	}{{"1.00000000", false}, {"2.12345678", true}, {"2.89abcdef", true}} {
		hosts, _ := newHosts(t, 2)
		h, ov := hosts[1], hosts[0].create(t, "wide", "10.9.0.0/16").ID
		h.fake.epoch, h.fake.cautious = part.epoch, part.cautious
		mine := map[netip.Addr]bool{}
		for i := range 3 {
			a, err := h.run(ctx, ov, fmt.Sprint("web", i))
			if err != nil {
				t.Fatal(err)
			}
			mine[a] = true
		}

		third := cluster.Member{Node: cluster.Node{ID: "host3", Name: "host3"}, State: cluster.Up}
		h.fake.members = append(slices.Clone(h.fake.members), third)
		h.fake.self = third.Node
		if err := h.Reconcile(ctx); err != nil {
			t.Fatal(err)
		}

		list, _ := h.reserve.list("host3", ov)
		if len(list) == 0 {
			t.Error("no reserve for who has joined")
		}

		for a := range list {
			mine[a] = true
		}

		for a := range mine {
			if other, twice := addrs[a]; twice {
				t.Errorf("%s: %s in %s, too", a, part.epoch, other)
			}
			addrs[a] = part.epoch
		}

		h.fake.cautious = false
		if a, err := h.run(ctx, ov, "last"); err != nil || a.Compare(netip.MustParseAddr("10.9.0.5")) > 0 {
			t.Errorf("nobody is missing: %s, %v", a, err)
		}
	}
}

// TestRecoveryPendingReserves: a network that a host brings from another part of the cluster has containers there, which may have addresses from
// either end of it, and have those that are known: nobody's reserve is set aside there.
func TestRecoveryPendingReserves(t *testing.T) {
	hosts, _ := newHosts(t, 2)
	h := hosts[1]
	h.fake.epoch, h.fake.cautious = "2.12345678", true
	n := &catalog.Network{ID: state.NewID(), Name: "brought", Driver: netdriver.TypeOverlay, Scope: catalog.ScopeGlobal, VNI: 4711, Subnets: []netdriver.Subnet{subnet(t, "10.9.0.0/24")}}
	first := h.setAside(n)
	if len(first) != 16 {
		t.Fatal(first)
	}

	addrs := slices.SortedFunc(maps.Keys(first), netip.Addr.Compare)
	own, others := addrs[0], addrs[1]
	h.put(&fakeContainer{Container: state.Container{Spec: container.Spec{ID: state.NewID(), Name: "own"}, Status: state.Status{Endpoints: []state.Endpoint{
		{ID: state.NewID(), NetworkID: n.ID, Driver: netdriver.TypeOverlay, Global: true, Address: netip.PrefixFrom(own, 24)},
	}}}})

	h.fake.records = []cluster.Owned{{Record: cluster.Record{ID: state.NewID(), Network: n.ID, Address: others, PrefixLen: 24}}}
	held := h.setAside(n)
	if _, taken := held[own]; len(held) != 16 || taken {
		t.Fatal(held)
	}

	if l, taken := held[others]; taken {
		t.Errorf("%s is a container's on another host of that part, and set aside: %+v", others, l)
	}

	for a := range held {
		if last := a.As4()[3]; last < 64 || last > 191 {
			t.Errorf("%s is set aside", a)
		}
	}
}
