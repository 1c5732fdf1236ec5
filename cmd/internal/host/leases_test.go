package host_test

import (
	"net/netip"
	"testing"

	"github.com/minictl/minictl/cmd/internal/host/hosttest"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/netdriver"
)

// TestLeaseHost: nothing is said, nor published, of a container in the middle of a step.
func TestLeaseHost(t *testing.T) {
	hosts, ov := hosttest.NewCluster(t, 1)
	h, ctr := hosts[0], hosts[0].AddContainer(t, "web")
	ep := state.Endpoint{ID: "e1", NetworkID: ov, Driver: netdriver.TypeOverlay, Global: true, Key: "ov", Address: netip.MustParsePrefix("10.0.0.2/26")}
	ctr.Edit(func(s *state.Status) { s.Endpoints = []state.Endpoint{ep} })
	host := h.LeaseHost()

	ctr.Op.Lock()
	if holders, busy := host.AtRest(); len(holders) > 0 || !busy[ctr.ID] {
		t.Errorf("during a step: %v, busy %v", holders, busy)
	}
	if host.Show(t.Context(), ctr.ID) || len(h.Cluster.Published) > 0 {
		t.Errorf("during a step it is published: %v", h.Cluster.Published)
	}
	ctr.Op.Unlock()

	if holders, busy := host.AtRest(); len(busy) > 0 || len(holders) != 1 || holders[0].Status.Endpoints[0].ID != "e1" {
		t.Errorf("at rest: %v, busy %v", holders, busy)
	}
	if !host.Show(t.Context(), ctr.ID) || len(h.Cluster.Published) != 1 {
		t.Errorf("at rest it is published as %v", h.Cluster.Published)
	}
	if !host.Show(t.Context(), "removed") {
		t.Error("a removed container is waited for")
	}
}
