package endpoints

import (
	"testing"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/runtime/container"
)

// A container that was created before its network, or by an earlier release, has only the network's name.
func TestStartPinsNetworks(t *testing.T) {
	spec := &container.Spec{Networks: map[string]*network.EndpointSettings{"proxy": {Aliases: []string{"www"}}}}
	s := Setup{plans: []endpointPlan{
		{key: "proxy", network: &catalog.Network{ID: "a1", Name: "proxy", Scope: catalog.ScopeGlobal}},
		{network: &catalog.Network{ID: "b2", Name: "mini_gwbridge", Scope: catalog.ScopeLocal}},
	}}
	s.pinNetworks(spec)
	if set := spec.Networks["proxy"]; len(spec.Networks) != 1 || set.NetworkID != "a1" || len(set.Aliases) != 1 {
		t.Errorf("the spec has %d networks, and %+v", len(spec.Networks), set)
	}

	bridge := &catalog.Network{ID: "c3", Name: "proxy", Scope: catalog.ScopeLocal}
	if n, err := catalog.PickFor([]*catalog.Network{bridge}, spec, "proxy"); !errdefs.IsNotFound(err) {
		t.Errorf("without its overlay, the container gets %v, %v", n, err)
	}
}
