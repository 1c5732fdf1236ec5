package hubs_test

import (
	"context"
	"encoding/json"
	"slices"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host"
	"github.com/minictl/minictl/cmd/internal/host/hosttest"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/netdriver"
)

// recordingOverlay keeps the isolation that it was last given, and the one that it had at the last Join.
type recordingOverlay struct {
	hosttest.Overlay
	last, atJoin netdriver.Isolation
	failure      error
}

func (o *recordingOverlay) SetIsolation(_ context.Context, _ netdriver.NetworkID, want netdriver.Isolation) error {
	o.last = want
	return o.failure
}

func (o *recordingOverlay) Join(context.Context, netdriver.Network, netdriver.Endpoint, netdriver.Sandbox) (netdriver.Attachment, error) {
	o.atJoin = o.last
	return netdriver.Attachment{}, nil
}

func backupOfData() []byte {
	record, _ := json.Marshal(catalog.Network{
		ID: state.NewID(), Name: "data", Driver: netdriver.TypeOverlay, Scope: catalog.ScopeGlobal, Hubs: api.Hubs{"monitor", "shared"},
	})
	return record
}

func TestHubsReachTheDriver(t *testing.T) {
	h, driver := hosttest.New(t, memstore.New(), "a"), &recordingOverlay{}
	h.Reconfigure(t, func(cfg *host.Config) { cfg.Overlay, cfg.IsSettled = driver, func() bool { return true } })
	if err := h.Networks.Global.Recreate(t.Context(), backupOfData()); err != nil {
		t.Fatal(err)
	}
	n, err := h.Catalog.Find(t.Context(), "data")
	if err == nil {
		err = h.Networks.Attachments.Join(t.Context(), n, &state.Endpoint{ID: "e1"}, netdriver.Sandbox{}, nil)
	}
	if allows := driver.atJoin.Allows; err != nil || allows == nil || allows("acme", "shop") || !allows("acme", "monitor") {
		t.Fatalf("the first endpoint of a restored network has joined without its hubs: %v", err)
	}

	res, err := h.Networks.NetworkUpdate(t.Context(), "data", api.NetworkUpdateRequest{RemoveHubs: []string{"monitor"}})
	if err != nil || !slices.Equal(res.Hubs, api.Hubs{"shared"}) || driver.last.Allows("acme", "monitor") {
		t.Errorf("the update has returned %+v (%v), or before the driver had it", res, err)
	}

	driver.failure = errdefs.ErrInternal
	if _, err := h.Networks.NetworkUpdate(t.Context(), "data", api.NetworkUpdateRequest{AddHubs: []string{"shared"}}); err == nil {
		t.Error("an update that the driver has failed to apply has succeeded")
	}
}

// The containers of such a hub would be in no stack, and so nobody would reach anybody.
func TestAHubNeedsContainersWithItsLabel(t *testing.T) {
	st := memstore.New()
	h := hosttest.New(t, st, "a")
	h.Reconfigure(t, func(cfg *host.Config) { cfg.IsSettled = func() bool { return true } })
	if err := h.Networks.Global.Recreate(t.Context(), backupOfData()); err != nil {
		t.Fatal(err)
	}
	n, err := h.Catalog.Find(t.Context(), "data")
	if err != nil {
		t.Fatal(err)
	}

	labels := map[string]string{api.LabelStack: "cache"}
	for _, containerLabels := range []map[string]string{nil, labels} {
		service := object.Service{ID: "s1", Spec: swarm.ServiceSpec{
			Annotations: swarm.Annotations{Name: "redis", Labels: labels},
			TaskTemplate: swarm.TaskSpec{
				ContainerSpec: &swarm.ContainerSpec{Labels: containerLabels}, Networks: []swarm.NetworkAttachmentConfig{{Target: n.ID}},
			},
		}}
		op, err := object.Put(object.KeyService+service.ID, service)
		if err == nil {
			_, err = st.Txn(t.Context(), store.Txn{Then: []store.Op{op}})
		}
		if err != nil {
			t.Fatal(err)
		}

		_, err = h.Networks.NetworkUpdate(t.Context(), "data", api.NetworkUpdateRequest{AddHubs: []string{"cache"}})
		if isRefused := errdefs.IsInvalidArgument(err); isRefused != (containerLabels == nil) {
			t.Errorf("with the containers' labels %v, the update has returned %v", containerLabels, err)
		}
	}
}

func TestRestoreRefusesANetworkWithoutItsHubs(t *testing.T) {
	h := hosttest.New(t, memstore.New(), "a")
	if _, err := h.Networks.NetworkCreate(t.Context(), network.CreateRequest{Name: "data", Driver: netdriver.TypeOverlay}); err != nil {
		t.Fatal(err)
	}
	if err := h.Networks.Global.Recreate(t.Context(), backupOfData()); !errdefs.IsConflict(err) {
		t.Errorf("got %v, want a conflict", err)
	}
}

// The next deploy would create the network again, open to all.
func TestPruneKeepsANetworkWithHubs(t *testing.T) {
	h := hosttest.New(t, memstore.New(), "a")
	if err := h.Networks.Global.Recreate(t.Context(), backupOfData()); err != nil {
		t.Fatal(err)
	}
	if report, err := h.Networks.NetworkPrune(t.Context(), nil); err != nil || len(report.NetworksDeleted) > 0 {
		t.Errorf("pruned %v, %v", report.NetworksDeleted, err)
	}
	if err := h.Networks.NetworkRemove(t.Context(), "data"); err != nil {
		t.Errorf("remove it by name: %v", err)
	}
}
