package stack

import (
	"strings"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/stack/planning"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
	"github.com/minictl/minictl/runtime/volume"
)

func withDeclaredVolume(s *api.ReleaseService) {
	withData(s)
	s.Spec.TaskTemplate.ContainerSpec.Mounts[0].VolumeOptions = &mount.VolumeOptions{Labels: map[string]string{api.LabelStack: "shop"}}
}

func TestRemovedStackNamesTheProjectOfItsVolumes(t *testing.T) {
	owner := api.StackSite{Source: "desk:/acme/shop", Repository: api.Repository{FirstCommit: "a1"}}
	for name, tc := range map[string]struct {
		service    api.ReleaseService
		forgetSite bool
		want       api.StackSite
	}{
		"down":               {want("db", withDeclaredVolume), false, owner},
		"down -v":            {want("db", withDeclaredVolume), true, api.StackSite{}},
		"an external volume": {want("db", withData), false, api.StackSite{}},
	} {
		s, h := newEmptyStacks(), records.NewHistory("shop")
		h.StackSite, h.Home = owner, "node1"
		h.AddRelease(api.Release{State: api.ReleaseDeployed}, releaseOf(tc.service))
		commit := func(txn store.Txn, err error) {
			t.Helper()
			if err == nil {
				_, err = s.store().Txn(t.Context(), txn)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		commit(h.SaveTxn())

		for _, forgetSite := range []bool{false, tc.forgetSite} {
			stored, err := s.records().LoadHistory(t.Context(), "shop")
			if err != nil {
				t.Fatal(err)
			}
			commit(planning.RemovalTxn(stored, forgetSite))

			before, _ := s.records().LoadRecord(t.Context(), "shop", store.ReadLocal)
			err = (&leader{Stacks: s}).reconcile(t.Context())
			if after, _ := s.records().LoadRecord(t.Context(), "shop", store.ReadLocal); err != nil || after.Rev != before.Rev {
				t.Errorf("%s: the leader does not leave the record alone: %v", name, err)
			}
		}
		if left, err := s.records().LoadRecord(t.Context(), "shop", store.ReadLocal); err != nil || !left.StackSite.Equal(tc.want) {
			t.Errorf("%s leaves %+v: %v", name, left.StackSite, err)
		}
	}
}

func TestNameIsTakenWhileVolumesRemain(t *testing.T) {
	req := api.StackDeploy{Spec: releaseOf(want("db", withDeclaredVolume))}
	req.IsOtherProject = true
	s, d := newEmptyStacks(), deploymentOf(stackOf(swarm.TaskStateRunning), req)
	d.History.Rev, d.History.Source = 1, "desk:/acme/shop"

	for name, isFound := range map[string]bool{"shop_uploads": true, "data": true, "shopping_data": false} {
		if d.FindsVolumesOn([]object.Node{{Volumes: []volume.Instance{{Name: name}}}}) != isFound {
			t.Errorf("volume %s counts: %t", name, !isFound)
		}
	}
	if err := s.deployPlanner().checkHazards(t.Context(), d, &api.StackPlan{}); err == nil || !strings.Contains(err.Error(), "desk:/acme/shop") {
		t.Errorf("another project's deploy: %v", err)
	}
	if err := checkMayExpire(d, object.Policy{}); err != nil {
		t.Errorf("the record alone refuses a preview: %v", err)
	}

	if err := s.deployPlanner().freeNameWithoutVolumes(t.Context(), d); err != nil {
		t.Fatal(err)
	}
	if err := s.deployPlanner().checkHazards(t.Context(), d, &api.StackPlan{}); err != nil {
		t.Errorf("without volumes: %v", err)
	}
}
