package control

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestHookAndPortAddressAreStoredAsFields(t *testing.T) {
	c := newControl(t)
	spec := web()
	spec.Labels = map[string]string{api.LabelPreStartOf: "app"}
	spec.EndpointSpec = ports(swarm.PortConfig{Name: "sql@0.0.0.0", TargetPort: 5432})
	if _, err := c.ServiceCreate(t.Context(), spec, api.ServiceOptions{}); err != nil {
		t.Fatal(err)
	}

	for _, next := range []api.ServiceOptions{{}, {Rollback: "previous"}, {}} {
		stored, err := serviceKind.one(t.Context(), c.records(), spec.Name)
		if err != nil {
			t.Fatal(err)
		}
		port := stored.Endpoint.Ports[0]
		if stored.PreStartOf != "app" || len(stored.Spec.Labels) > 0 || port.Name != "sql" || port.Wildcards != (api.PortWildcards{IPv4: true}) {
			t.Fatalf("the store has %+v", stored)
		}

		shown := inspect(t, c, spec.Name)
		if shown.Spec.Labels[api.LabelPreStartOf] != "app" || shown.Endpoint.Ports[0].Name != "sql@0.0.0.0" {
			t.Fatalf("the API shows %+v", shown)
		}
		if _, err := c.ServiceUpdate(t.Context(), shown.ID, shown.Version.Index, shown.Spec, next); err != nil {
			t.Fatal(err)
		}
	}
}
