package host_test

import (
	"testing"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/host/hosttest"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/netdriver"
)

func TestBridgeReplacesARemovedOverlayOnlyByCommand(t *testing.T) {
	hosts, overlay := hosttest.NewCluster(t, 1)
	h, ctx := hosts[0], t.Context()
	c := h.AddContainer(t, "web")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	bridge := &catalog.Network{ID: state.NewID(), Name: "ov", Driver: netdriver.TypeBridge, Scope: catalog.ScopeLocal}
	must(h.Catalog.Keep(bridge))
	must(h.Endpoints.NetworkConnect(ctx, overlay, network.ConnectRequest{Container: "web"}))
	must(h.Networks.NetworkRemove(ctx, overlay))
	if n, err := h.Catalog.FindFor(ctx, new(c.Spec()), "ov"); !errdefs.IsNotFound(err) {
		t.Errorf("without its overlay, the container gets %v, %v", n, err)
	}

	must(h.Endpoints.NetworkDisconnect(ctx, "ov", network.DisconnectRequest{Container: "web"}))
	must(h.Endpoints.NetworkConnect(ctx, "ov", network.ConnectRequest{Container: "web"}))
	if n, err := h.Catalog.FindFor(ctx, new(c.Spec()), "ov"); err != nil || n.ID != bridge.ID {
		t.Errorf("after the commands, the container gets %v, %v", n, err)
	}
}
