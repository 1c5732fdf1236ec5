package hostaccess

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	mobycontainer "github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/hostlink"
	"github.com/minictl/minictl/runtime/container"
)

// fakeHost keeps the last spec as text.
type fakeHost struct {
	networks           string
	reserved           []netip.Prefix
	sets, flowSearches int
}

func (h *fakeHost) Set(_ context.Context, spec hostlink.Spec) ([]hostlink.Conflict, error) {
	var words []string
	for _, n := range spec.Networks {
		words = append(words, n.Name)
		for _, e := range n.Endpoints {
			words = append(words, fmt.Sprintf("%s/%s", e.ID, e.Hidden.ID))
		}
	}
	h.networks, h.reserved = strings.Join(words, " "), spec.Reserved
	h.sets++
	return nil, nil
}

func (*fakeHost) TryUpdate(context.Context, []hostlink.Network) bool { return false }

func (h *fakeHost) EndStaleFlows(context.Context) error {
	h.flowSearches++
	return nil
}

func (h *fakeHost) IsOnNetworks() bool      { return h.networks != "" }
func (*fakeHost) Members() []cluster.Member { return nil }

func TestNetworksOfTheHost(t *testing.T) { synctest.Test(t, testNetworksOfTheHost) }

func testNetworksOfTheHost(t *testing.T) {
	ctx, st := t.Context(), memstore.New()
	for name, labels := range map[string]map[string]string{
		"blog":  {api.LabelOneInterface: "true", api.LabelStack: "blog"},
		"shop":  {api.LabelOneInterface: "true", api.LabelStack: "shop"},
		"swarm": {api.LabelStack: "shop"},
	} {
		n := catalog.Network{ID: name, Name: name, Driver: netdriver.TypeOverlay, Scope: catalog.ScopeGlobal, Labels: labels}
		if err := store.PutJSON(ctx, st, nil, map[string]any{catalog.KeyNetwork + name: n}); err != nil {
			t.Fatal(err)
		}
	}

	host, isSettled := &fakeHost{}, false
	vpc := []netip.Prefix{netip.MustParsePrefix("10.0.0.0/16")}
	a := New(Config{
		Log: slog.New(slog.DiscardHandler), Store: st, Cluster: host, Kernel: host,
		Routes: func() ([]netip.Prefix, error) { return nil, nil }, IsSettled: func() bool { return isSettled },
		ProviderNetworks: func() []netip.Prefix { return vpc },
	})
	go a.Run(ctx)
	want := func(when, networks string, err error) {
		t.Helper()
		if err != nil || host.networks != networks {
			t.Errorf("%s, the host is on %q, want %q: %v", when, host.networks, networks, err)
		}
	}

	visitor := &container.Spec{ID: "visitor"}
	err := a.Update(ctx, visitor, []state.Endpoint{
		{ID: "own", NetworkID: "blog", Global: true},
		{ID: "other", NetworkID: "swarm", Global: true},
		{ID: "hidden", NetworkID: "gateway", Carrier: "blog"},
	})
	a.Restored(ctx)
	want("while an upgrade may go back", "", err)

	isSettled = true
	front := &container.Spec{ID: "front", Config: &mobycontainer.Config{Labels: map[string]string{api.LabelStack: "shop"}}}
	want("with a project's service on the host's network", "blog own/hidden shop", a.Prepare(ctx, front, nil))
	synctest.Wait()
	if host.sets != 1 || host.flowSearches != 1 {
		t.Errorf("one start took %d calls of Set and %d of EndStaleFlows", host.sets, host.flowSearches)
	}
	if !slices.Equal(host.reserved, vpc) {
		t.Errorf("reserved: %v, want the host's private network", host.reserved)
	}

	a.Remove(ctx, visitor.ID)
	want("after a container has ended", "shop", nil)
	a.Remove(ctx, front.ID)
	want("without containers", "", nil)
}
