package members_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/component/roles"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host"
	"github.com/minictl/minictl/cmd/internal/host/hosttest"
)

// fakeRoles notes the changes that are asked for.
type fakeRoles struct {
	refusal error
	set     []string
}

func (r *fakeRoles) Check(cluster.NodeID, cluster.Role) error { return r.refusal }

func (r *fakeRoles) Set(_ context.Context, id cluster.NodeID, role cluster.Role) (bool, error) {
	r.set = append(r.set, fmt.Sprint(id, " ", role))
	return true, r.refusal
}

// mixedCluster returns the named host of a cluster that has every kind of member. Only the voter is down.
func mixedCluster(t *testing.T, self string) (*hosttest.Host, *fakeRoles) {
	t.Helper()
	h, r := hosttest.New(t, memstore.New(), self), &fakeRoles{}
	h.Reconfigure(t, func(cfg *host.Config) { cfg.Trust, cfg.Roles = noAuthority{}, r })

	for _, n := range []cluster.Node{
		{Name: "voter", Role: cluster.Manager}, {Name: "learner", Role: cluster.Manager}, {Name: "witness", Role: cluster.Manager, Witness: true},
		{Name: "trusted", Role: "trusted-worker"}, {Name: "worker", Role: cluster.Worker},
	} {
		if n.ID = cluster.NodeID(n.Name); n.Name == self {
			h.Cluster.Node = n
		}
		h.Cluster.Hosts = append(h.Cluster.Hosts, cluster.Member{Node: n, Voter: n.Name == "voter", State: map[bool]cluster.State{true: cluster.Up}[n.Name != "voter"]})
		putNode(t, h, n)
	}
	return h, r
}

func putNode(t *testing.T, h *hosttest.Host, n cluster.Node) {
	t.Helper()
	if err := store.PutJSON(t.Context(), h.Cluster.Store(), nil, map[string]any{keyspace.NodePrefix + string(n.ID): n}); err != nil {
		t.Fatal(err)
	}
}

func TestShownRoles(t *testing.T) {
	h, _ := mixedCluster(t, "learner")
	for role, want := range map[string][]string{"manager": {"voter", "learner", "witness", "trusted"}, "worker": {"worker"}} {
		nodes, err := h.Members.NodeList(t.Context(), api.Filters{"role": {role: true}})

		var got []string
		for _, n := range nodes {
			if got = append(got, n.ID); (n.ManagerStatus != nil) != (role == "manager") {
				t.Errorf("%s, a %s, has the status %+v", n.ID, role, n.ManagerStatus)
			}
		}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("role=%s: %v, %v", role, got, err)
		}
	}

	for self, want := range map[string]string{
		"learner": "active/manager true true: 4 of 5, 4 remote",
		"trusted": "active/manager true true: 4 of 5, 4 remote",
		"worker":  "active/worker false false: 0 of 0, 4 remote",
	} {
		h, _ := mixedCluster(t, self)
		i := h.Members.SwarmInfo(t.Context())
		got := fmt.Sprintf("%s %t %t: %d of %d, %d remote",
			h.Members.SwarmState(t.Context()), i.ControlAvailable, i.Cluster != nil, i.Managers, i.Nodes, len(i.RemoteManagers))
		if got != want {
			t.Errorf("on %s: %s, want %s", self, got, want)
		}
	}

	if got := h.Members.Managers(); !slices.Equal(got, []string{"learner", "trusted", "voter"}) {
		t.Errorf("commands work on %v", got)
	}
}

// A client sends the role back with the version, so the role must be as new as that.
func TestShownRoleIsTheStores(t *testing.T) {
	h, _ := mixedCluster(t, "voter")
	putNode(t, h, cluster.Node{ID: "learner", Role: cluster.Worker})

	if n, err := h.Members.NodeInspect(t.Context(), "learner"); err != nil || n.Spec.Role != swarm.NodeRoleWorker {
		t.Errorf("%s, %v", n.Spec.Role, err)
	}
}

func TestNodeUpdateChangesTheRole(t *testing.T) {
	h, r := mixedCluster(t, "voter")
	update := func(name string, version uint64, role swarm.NodeRole) error {
		spec := swarm.NodeSpec{Annotations: swarm.Annotations{Labels: map[string]string{"a": "b"}}, Role: role, Availability: "active"}
		return h.Members.NodeUpdate(t.Context(), name, version, spec)
	}

	if err := update("learner", 1, "manager"); err != nil || len(r.set) > 0 {
		t.Errorf("only a label: %v, roles %v", err, r.set)
	}
	if err := update("learner", 1, "worker"); err == nil || len(r.set) > 0 {
		t.Errorf("an outdated version: %v, roles %v", err, r.set)
	}
	if err := update("worker", 1, "manager"); err != nil || !slices.Equal(r.set, []string{"worker manager"}) {
		t.Errorf("a promotion: %v, roles %v", err, r.set)
	}

	r.refusal = roles.ErrLastManager
	err := update("voter", 1, "worker")
	if !errdefs.IsInvalidArgument(err) || err.Error() != "rpc error: code = FailedPrecondition desc = "+r.refusal.Error() {
		t.Errorf("the last manager: %v", err)
	}
	if n, _ := h.Members.NodeInspect(t.Context(), "voter"); len(n.Spec.Labels) > 0 {
		t.Errorf("a refused update left the labels %v", n.Spec.Labels)
	}
}

func TestWorkerLeavesTheClustersNetworksAlone(t *testing.T) {
	hosts, id := hosttest.NewCluster(t, 1)
	h := hosts[0]
	h.Cluster.Node.Role = cluster.Worker

	if err := h.Networks.NetworkRemove(t.Context(), id); !errdefs.IsPermissionDenied(err) || !strings.Contains(err.Error(), "from a worker node") {
		t.Errorf("remove: %v", err)
	}
	if r, err := h.Networks.NetworkPrune(t.Context(), nil); err != nil || len(r.NetworksDeleted) > 0 {
		t.Errorf("prune: %v, %v", r, err)
	}
}

func TestEvacuationEndsWithTheDrain(t *testing.T) {
	h, _ := mixedCluster(t, "voter")
	for _, availability := range []swarm.NodeAvailability{swarm.NodeAvailabilityDrain, swarm.NodeAvailabilityActive} {
		n, _ := h.Members.NodeInspect(t.Context(), "worker")
		n.Spec.Labels = map[string]string{api.LabelEvacuated: "true"}
		n.Spec.Availability = availability
		if err := h.Members.NodeUpdate(t.Context(), "worker", n.Version.Index, n.Spec); err != nil {
			t.Fatal(err)
		}

		n, _ = h.Members.NodeInspect(t.Context(), "worker")
		if _, isEvacuated := n.Spec.Labels[api.LabelEvacuated]; isEvacuated != (availability == swarm.NodeAvailabilityDrain) {
			t.Errorf("with the availability %s it has the labels %v", availability, n.Spec.Labels)
		}
	}
}
