package networks_test

import (
	"net/netip"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host"
	"github.com/minictl/minictl/cmd/internal/host/hosttest"
)

func TestEdgeNetworkIsTheLeaders(t *testing.T) {
	ctx, st := t.Context(), memstore.New()
	witness, h := hosttest.New(t, st, "witness"), hosttest.New(t, st, "host1")
	witness.Reconfigure(t, func(cfg *host.Config) { cfg.Witness, cfg.Overlay, cfg.Routes = true, nil, nil })

	if _, err := h.Networks.NetworkCreate(ctx, network.CreateRequest{Name: api.EdgeNetwork}); !errdefs.IsPermissionDenied(err) {
		t.Errorf("taking its name: %v", err)
	}

	id, err := witness.Networks.Global.EnsureEdge(ctx)
	if again, _ := h.Networks.Global.EnsureEdge(ctx); err != nil || again != id {
		t.Fatalf("%q, then %q: %v", id, again, err)
	}

	if err := h.Networks.NetworkRemove(ctx, id); !errdefs.IsPermissionDenied(err) {
		t.Errorf("removing it: %v", err)
	}
	if report, err := h.Networks.NetworkPrune(ctx, nil); err != nil || len(report.NetworksDeleted) > 0 {
		t.Errorf("pruned %v, %v", report, err)
	}
	if _, err := h.Networks.NetworkUpdate(ctx, id, api.NetworkUpdateRequest{Workers: new(false)}); !errdefs.IsInvalidArgument(err) {
		t.Errorf("closing it: %v", err)
	}

	for range 2 {
		if err := witness.Networks.Global.RemoveEdge(ctx); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := h.Catalog.Edge(ctx, true); !errdefs.IsNotFound(err) {
		t.Errorf("after its removal: %v", err)
	}
}

func TestEdgeSubnet(t *testing.T) {
	for pool, bits := range map[string]int{"10.0.0.0/8": 20, "10.50.0.0/20": 22, "10.50.0.0/23": 24} {
		h, base := hosttest.New(t, memstore.New(), "host1"), netip.MustParsePrefix(pool)
		if _, err := h.Networks.Subnets.SetPools(t.Context(), []netip.Prefix{base}, 0); err != nil {
			t.Fatal(err)
		}
		if _, err := h.Networks.Global.EnsureEdge(t.Context()); err != nil {
			t.Fatal(err)
		}

		n, _ := h.Catalog.Edge(t.Context(), true)
		if got := n.Subnets[0].Prefix; !n.Internal || got.Bits() != bits || !base.Contains(got.Addr()) || got.Contains(base.Addr()) {
			t.Errorf("of %s it takes %s", pool, got)
		}
	}
}
