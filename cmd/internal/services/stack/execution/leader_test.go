package execution

import (
	"testing"

	"github.com/moby/moby/api/types/mount"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/stack/records"
)

func withDeclaredVolume(s *api.ReleaseService) {
	withData(s)
	s.Spec.TaskTemplate.ContainerSpec.Mounts[0].VolumeOptions = &mount.VolumeOptions{Labels: map[string]string{api.LabelStack: "shop"}}
}

func TestRemovedStackNamesTheProjectOfItsVolumes(t *testing.T) {
	owner := api.StackSite{Home: "node1", Source: "desk:/acme/shop", Repository: api.Repository{FirstCommit: "a1"}}
	for name, tc := range map[string]struct {
		service    api.ReleaseService
		forgetSite bool
		want       api.StackSite
	}{
		"down":               {want("db", withDeclaredVolume), false, owner},
		"down -v":            {want("db", withDeclaredVolume), true, api.StackSite{}},
		"an external volume": {want("db", withData), false, api.StackSite{}},
	} {
		s, h := newExecutor(), records.NewHistory("shop")
		h.StackSite = owner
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
			commit(stored.RemovalTxn(forgetSite))

			before, _ := s.records().LoadRecord(t.Context(), "shop", store.ReadLocal)
			err = (&leader{Executor: s}).reconcile(t.Context())
			if after, _ := s.records().LoadRecord(t.Context(), "shop", store.ReadLocal); err != nil || after.Rev != before.Rev {
				t.Errorf("%s: the leader does not leave the record alone: %v", name, err)
			}
		}
		if left, err := s.records().LoadRecord(t.Context(), "shop", store.ReadLocal); err != nil || !left.StackSite.Equal(tc.want) {
			t.Errorf("%s leaves %+v: %v", name, left.StackSite, err)
		}
	}
}
