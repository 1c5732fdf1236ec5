package networks_test

import (
	"testing"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/host"
	"github.com/minictl/minictl/cmd/internal/host/hosttest"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/network/networks"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/pkg/undo"
	"github.com/minictl/minictl/netdriver"
)

// noopBridge is a bridge driver that accepts everything and does nothing.
type noopBridge struct{ hosttest.Overlay }

func (noopBridge) Type() string { return netdriver.TypeBridge }

// withBridge returns a host's networks, and an unused bridge among them.
func withBridge(t *testing.T) (*networks.Networks, *catalog.Network) {
	t.Helper()
	h := hosttest.New(t, memstore.New(), "host")
	h.Reconfigure(t, func(cfg *host.Config) { cfg.Drivers = []netdriver.Driver{noopBridge{}} })

	n := &catalog.Network{ID: state.NewID(), Name: "back", Scope: catalog.ScopeLocal, Driver: netdriver.TypeBridge}
	if err := h.Catalog.Keep(n); err != nil {
		t.Fatal(err)
	}
	return h.Networks, n
}

// joinAsStarting joins a network as a starting container does, whose status does not list the endpoint yet.
func joinAsStarting(t *testing.T, ns *networks.Networks, n *catalog.Network, u *undo.Steps) error {
	t.Helper()
	return ns.Attachments.Join(t.Context(), n, &state.Endpoint{ID: state.NewID()}, netdriver.Sandbox{}, u)
}

func TestNetworkOfStartingContainerIsNotRemoved(t *testing.T) {
	ns, n := withBridge(t)
	var start undo.Steps
	if err := joinAsStarting(t, ns, n, &start); err != nil {
		t.Fatal(err)
	}
	if err := ns.NetworkRemove(t.Context(), n.ID); !errdefs.IsPermissionDenied(err) {
		t.Fatalf("removal during the start: %v, want a refusal", err)
	}

	start.Run(t.Context())
	if err := ns.NetworkRemove(t.Context(), n.ID); err != nil {
		t.Errorf("removal after the start was undone: %v", err)
	}
}

// A start looks up its networks before it joins them, and a driver would create a missing bridge again.
func TestRemovedNetworkIsNotJoined(t *testing.T) {
	ns, n := withBridge(t)
	if err := ns.NetworkRemove(t.Context(), n.ID); err != nil {
		t.Fatal(err)
	}
	if err := joinAsStarting(t, ns, n, new(undo.Steps)); !errdefs.IsNotFound(err) {
		t.Errorf("join: %v, want not found", err)
	}
}

// A second removal would return the network's pools to a plugin that may have handed them out again.
func TestNetworkIsRemovedOnce(t *testing.T) {
	t.Run("while the first removal waits for a plugin", func(t *testing.T) {
		ns, n := withBridge(t)
		if err := ns.Local.BeginRemoval(t.Context(), n); err != nil {
			t.Fatal(err)
		}
		if err := ns.Local.BeginRemoval(t.Context(), n); !errdefs.IsPermissionDenied(err) {
			t.Errorf("second removal: %v, want a refusal", err)
		}
		if err := joinAsStarting(t, ns, n, new(undo.Steps)); !errdefs.IsNotFound(err) {
			t.Errorf("join: %v, want not found", err)
		}
	})

	t.Run("after the first removal has ended", func(t *testing.T) {
		ns, n := withBridge(t)
		if err := ns.NetworkRemove(t.Context(), n.ID); err != nil {
			t.Fatal(err)
		}
		if err := ns.Local.BeginRemoval(t.Context(), n); !errdefs.IsNotFound(err) {
			t.Errorf("second removal: %v, want not found", err)
		}
	})
}
