package members_test

import (
	"testing"
	"time"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// Docker's client changes one setting by reading all, and writing them back.
func TestFailoverDelayOutlastsOtherUpdates(t *testing.T) {
	s := newSwarmHost(t, true)
	ms, ctx := s.host.Members, t.Context()
	if err := ms.ClusterUpdate(ctx, api.ClusterUpdateRequest{FailoverDelay: new(10 * time.Second)}); err != nil {
		t.Fatal(err)
	}
	if err := ms.ClusterUpdate(ctx, api.ClusterUpdateRequest{FastPath: new(true)}); err != nil {
		t.Fatal(err)
	}
	if err := ms.SwarmUpdate(ctx, 0, ms.SwarmInfo(ctx).Cluster.Spec); err != nil {
		t.Fatal(err)
	}

	settings, err := object.ReadSettings(ctx, s.Store(), store.ReadLocal)
	if err != nil || settings.FailoverDelay() != 10*time.Second || !settings.FastPath {
		t.Errorf("%+v, %v", settings, err)
	}
}

func TestServiceNodesSayWhyAHostIsSilent(t *testing.T) {
	s := newSwarmHost(t, true)
	stalled, outdated := s.host.Cluster.Hosts[0], s.host.Cluster.Hosts[0]
	stalled.ID, stalled.Awaited = "b", true
	outdated.ID, outdated.OtherProtocol = "c", true
	s.host.Cluster.Hosts = append(s.host.Cluster.Hosts, stalled, outdated)

	nodes, err := s.host.Members.ServiceNodes(t.Context())
	if err != nil || len(nodes) != 3 {
		t.Fatal(nodes, err)
	}
	for _, n := range nodes {
		if n.Awaited != (n.ID == "b") || n.OtherProtocol != (n.ID == "c") {
			t.Errorf("%+v", n)
		}
	}
}
