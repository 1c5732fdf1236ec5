package backends_test

import (
	"net/netip"
	"slices"
	"testing"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/host/hosttest"
	"github.com/minictl/minictl/cmd/internal/host/state"
)

func TestServesTheProxiesWithoutNames(t *testing.T) {
	h := hosttest.New(t, memstore.New(), "a")
	ctr, routed := h.AddContainer(t, "web.1"), webTask()
	routed.Routed.Network = "edge"
	runs(ctr, "10.0.0.5")
	ctr.Update(func(s *state.Status) {
		s.Endpoints = append(s.Endpoints, state.Endpoint{
			ID: "on edge", NetworkID: "edge", Driver: "overlay", Global: true, Edge: true, Address: netip.MustParsePrefix("10.9.0.5/20"),
		})
	})

	check := func(_ []string, err error) func(target bool) {
		return func(target bool) {
			t.Helper()
			own, here := h.Cluster.Own(), h.Backends.EdgeRecords("edge")
			i := slices.IndexFunc(own, func(r cluster.Record) bool { return r.Network == "edge" })
			if err != nil || i < 0 || len(here) != 1 {
				t.Fatalf("%v; others hear %v, this host's proxy %v", err, own, here)
			}

			for _, r := range []cluster.Record{own[i], here[0].Record} {
				if (r.Service != nil) != target || len(r.Names) > 0 || target && (r.Service.ID != "s1" || len(r.Service.Names) > 0) {
					t.Errorf("target %v: %+v with %+v", target, r, r.Service)
				}
			}
		}
	}

	check(h.Backends.Serve(t.Context(), ctr.ID, routed))(true)
	check(h.Backends.Serve(t.Context(), ctr.ID, webTask()))(false)
	check(h.Backends.Serve(t.Context(), ctr.ID, routed))(true)
	check(h.Backends.Withdraw(t.Context(), ctr.ID))(false)
}
