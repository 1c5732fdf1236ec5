package networks_test

import (
	"testing"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/hosttest"
)

func TestScope(t *testing.T) {
	st := memstore.New()
	here, there := hosttest.New(t, st, "host1").Networks, hosttest.New(t, st, "host2").Networks

	for _, c := range []struct {
		req               network.CreateRequest
		listed, inspected string
	}{
		{network.CreateRequest{Name: "plain"}, "global", "swarm"},
		{network.CreateRequest{Name: "stack", Labels: map[string]string{"com.docker.stack.namespace": "shop"}}, "swarm", "swarm"},
		{network.CreateRequest{Name: "new", Scope: "swarm"}, "swarm", "swarm"},
		{network.CreateRequest{Name: "old", Scope: "global"}, "global", "global"},
	} {
		c.req.Driver = "overlay"
		if _, err := here.NetworkCreate(t.Context(), c.req); err != nil {
			t.Fatal(err)
		}

		n, err := there.Reader.NetworkInspect(t.Context(), c.req.Name, "", false)
		if err != nil || n.Scope != c.inspected {
			t.Errorf("inspect %s: scope %q, %v; want %s", c.req.Name, n.Scope, err, c.inspected)
		}
		filters := api.Filters{"name": {c.req.Name: true}, "scope": {"swarm": true}}
		list, err := there.Reader.NetworkList(t.Context(), filters)
		if err != nil || len(list) != 1 || list[0].Scope != c.listed {
			t.Errorf("list %s: %+v, %v; want scope %s", c.req.Name, list, err, c.listed)
		}
	}
}
