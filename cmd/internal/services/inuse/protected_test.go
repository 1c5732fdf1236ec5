package inuse

import (
	"strings"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestCheckUnprotected(t *testing.T) {
	records := map[string]any{
		object.KeyPolicy + "shop": object.Policy{StackPolicy: api.StackPolicy{Protected: true}, Volumes: []string{"left"}},
	}
	for stack, volume := range map[string]string{"shop": "pgdata", "shop_test": "scratch"} {
		service, withLabel := object.Service{ID: stack}, spec(stack+"_db", "postgres", volume)
		withLabel.Labels = map[string]string{api.LabelStack: stack}
		service.SetSpec(withLabel)
		records[object.KeyService+stack] = service
	}
	st := memstore.New()
	if err := store.PutJSON(t.Context(), st, nil, records); err != nil {
		t.Fatal(err)
	}
	confirmed := api.WithRequester(t.Context(), api.Requester{Confirmed: []string{"shop"}})

	for _, tc := range []struct {
		self          Cluster
		name, creator string
		isRefused     bool
	}{
		{onlyManager{}, "uploads", "shop", true},
		{onlyManager{}, "shop_imported", "", true},
		{onlyManager{}, "pgdata", "", true},
		{onlyManager{}, "left", "", true},
		{onlyManager{}, "scratch", "", false},
		{onlyManager{}, "shop_test_data", "", false},
		{onlyManager{}, "shop_old_data", "shop_old", false},
		{alone{}, "uploads", "shop", true},
		{alone{}, "scratch", "", false},
	} {
		c := Checker{Store: st, Cluster: tc.self, Explain: func(_ string, err error) error { return err }}
		err := c.CheckUnprotected(t.Context(), tc.name, tc.creator)
		isRefused := errdefs.IsConflict(err) && strings.HasSuffix(err.Error(), "--confirm shop")
		if isRefused != tc.isRefused || err != nil && !isRefused {
			t.Errorf("%+v: %v", tc, err)
		}
		if err := c.CheckUnprotected(confirmed, tc.name, tc.creator); err != nil {
			t.Errorf("%+v, confirmed: %v", tc, err)
		}
	}
}
