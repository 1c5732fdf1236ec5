package catalog

import (
	"testing"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/runtime/container"
)

func TestPickFor(t *testing.T) {
	all := []*Network{
		{ID: "a1", Name: "proxy", Scope: ScopeGlobal},
		{ID: "b2", Name: "proxy", Scope: ScopeLocal},
		{ID: "c3", Name: "other", Scope: ScopeGlobal},
	}
	for _, c := range []struct{ what, key, id, want string }{
		{"the bridge", "proxy", "b2", "b2"},
		{"the overlay", "proxy", "a1", "a1"},
		{"no ID", "proxy", "", "b2"},
		{"created again", "other", "d4", "c3"},
		{"another network's ID", "other", "a1", "c3"},
		{"by ID", "a1", "", "a1"},
	} {
		spec := &container.Spec{Networks: map[string]*network.EndpointSettings{c.key: {NetworkID: c.id}}}
		if n, err := PickFor(all, spec, c.key); err != nil || n.ID != c.want {
			t.Errorf("%s: %v, %v, want %s", c.what, n, err, c.want)
		}
	}

	// Either of the two may be the one that was created again. A disconnect accepts only a network that is not found.
	spec := &container.Spec{Networks: map[string]*network.EndpointSettings{"proxy": {NetworkID: "d4"}}}
	if n, err := PickFor(all, spec, "proxy"); !errdefs.IsNotFound(err) {
		t.Errorf("created again beside another of its name: %v, %v", n, err)
	}
}
