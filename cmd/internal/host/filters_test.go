package host_test

import (
	"slices"
	"testing"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/hosttest"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/runtime/container"
)

// Docker takes what a name or an ID is filtered by for a regular expression.
func TestNamesAreFilteredByPatterns(t *testing.T) {
	h := hosttest.New(t, memstore.New(), "a")
	for _, name := range []string{"web1", "web2", "myweb"} {
		h.AddContainer(t, name).EditSpec(func(s *container.Spec) { s.Created = time.Unix(1, 0) })
		if err := h.Catalog.Keep(&catalog.Network{ID: "id-of-" + name, Name: name, Scope: catalog.ScopeLocal, Driver: "bridge"}); err != nil {
			t.Fatal(err)
		}
	}

	for pattern, want := range map[string][]string{
		"^web": {"web1", "web2"}, "^/web": {"web1", "web2"}, "web": {"myweb", "web1", "web2"}, "^/?web[2-9]$": {"web2"}, "2": {"web2"}, "(": nil, "^web$": nil,
	} {
		f := api.Filters{"name": {pattern: true}}
		list, err := h.Engine.Inspector.ContainerList(t.Context(), api.ListOptions{All: true, Filters: f})
		if err != nil {
			t.Fatal(err)
		}

		var got []string
		for _, c := range list {
			got = append(got, c.Names[0][1:])
		}

		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("containers named %q: %q, want %q", pattern, got, want)
		}
		if pattern == "^/web" {
			continue // networks have no slash
		}

		nets, err := h.Networks.Reader.NetworkList(t.Context(), f)
		if err != nil {
			t.Fatal(err)
		}

		got = nil
		for _, n := range nets {
			got = append(got, n.Name)
		}

		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("networks named %q: %q, want %q", pattern, got, want)
		}
	}
}

// What cannot be read is refused: taken for a filter that lets nothing through, or all, it would mislead.
func TestFiltersThatCannotBeRead(t *testing.T) {
	h := hosttest.New(t, memstore.New(), "a")
	if _, err := h.Networks.NetworkPrune(t.Context(), api.Filters{"until": {"yesterday": true}}); !errdefs.IsInvalidArgument(err) {
		t.Errorf("prune until yesterday: %v", err)
	}
	notBool := api.Filters{"dangling": {"perhaps": true}}
	if _, err := h.Networks.Reader.NetworkList(t.Context(), notBool); !errdefs.IsInvalidArgument(err) {
		t.Errorf("list perhaps dangling: %v", err)
	}
}
