package overview

import (
	"slices"
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/cmd/internal/services/servicestatus"
)

func TestElsewhereKnowsComposeNames(t *testing.T) {
	service := func(name, fromCompose string) servicestatus.Service {
		s := servicestatus.Service{Service: &object.Service{ID: name}}
		s.Spec.Name, s.Spec.Labels = name, map[string]string{api.LabelStack: "shop"}
		s.Spec.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{Labels: map[string]string{api.LabelOwnNames: fromCompose}}
		s.Replicas = []servicestatus.Replica{
			{Name: name + ".1", Host: "a", State: servicestatus.Serving},
			{Name: name + ".2", Host: "b", State: servicestatus.Serving},
		}
		return s
	}
	c := &cluster{status: hosts("a", "b"), services: []servicestatus.Service{service("shop_db", "true"), service("shop_swarm", "")}}
	c.status.Self = "a"

	o := c.overview()
	for name, want := range map[string][]string{"shop-db-2": {"b"}, "shop_db.2": {"b"}, "shop-db-1": nil, "shop-swarm-2": nil} {
		if got := o.Elsewhere(t.Context(), name); !slices.Equal(got, want) {
			t.Errorf("%s is on %q, want %q", name, got, want)
		}
	}
}
