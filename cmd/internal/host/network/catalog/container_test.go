package catalog

import (
	"slices"
	"strings"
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
}

func TestPickForStaysInTheScopeOfARemovedNetwork(t *testing.T) {
	networks := func(generation string) []*Network {
		return []*Network{
			{ID: "bridge" + generation, Name: "proxy", Scope: ScopeLocal},
			{ID: "overlay" + generation, Name: "proxy", Scope: ScopeGlobal},
			{ID: "perhost" + generation, Name: "proxy", Scope: ScopeLocal, AskedScope: ScopeSwarm},
		}
	}
	for i, removed := range networks("1") {
		spec := &container.Spec{Name: "web"}
		Pin(spec, "proxy", removed)

		all := networks("2")
		if n, err := PickFor(all, spec, "proxy"); err != nil || n != all[i] {
			t.Errorf("%s was created again: %v, %v", removed.ID, n, err)
		}

		for _, other := range slices.Delete(all, i, i+1) {
			// A disconnect accepts only a network that is not found.
			n, err := PickFor([]*Network{other}, spec, "proxy")
			if !errdefs.IsNotFound(err) || !strings.Contains(err.Error(), "minictl network disconnect proxy web") {
				t.Errorf("%s is gone, and %s has its name: %v, %v", removed.ID, other.ID, n, err)
			}
		}
	}
}
