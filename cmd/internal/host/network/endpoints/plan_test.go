package endpoints

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/netdriver"
)

func plans(names ...string) []endpointPlan {
	var out []endpointPlan
	for _, n := range names {
		kind, name, _ := strings.Cut(n, " ")
		p := endpointPlan{network: &catalog.Network{ID: name, Name: name, Driver: netdriver.TypeBridge, Subnets: make([]netdriver.Subnet, 1)}, key: name, set: &network.EndpointSettings{}}
		switch kind {
		case "overlay":
			p.network.Driver = netdriver.TypeOverlay
		case "internal":
			p.network.Internal = true
		case "high":
			p.set.GwPriority = 5
		case "low":
			p.set.GwPriority = -5
		}
		out = append(out, p)
	}
	return out
}

func TestGatewayChoice(t *testing.T) {
	for _, v := range []struct {
		plans  string
		want   int
		bridge bool // one more endpoint, on the gateway bridge
	}{
		{"", -1, false},
		{"bridge b", 0, false},
		{"bridge b, bridge a", 1, false},
		{"high b, bridge a", 0, false},
		{"low a, bridge b", 1, false},
		{"high a, high b", 0, false},
		{"overlay a, bridge b", 1, false},
		{"internal a, bridge b", 1, false},
		{"overlay a", -1, true},
		{"overlay a, internal b", -1, true},
		{"internal a", -1, false},
	} {
		var in []endpointPlan
		if v.plans != "" {
			in = plans(strings.Split(v.plans, ", ")...)
		}
		if got := gatewayOf(in, false); got != v.want {
			t.Errorf("%s: gateway %d, want %d", v.plans, got, v.want)
		}
		if got := needsGatewayBridge(in); got != v.bridge {
			t.Errorf("%s: gateway bridge %v", v.plans, got)
		}
	}
}

func TestInterfaceNames(t *testing.T) {
	named := plans("bridge a", "bridge b", "bridge c")
	named[1].set.DriverOpts = map[string]string{optionIfname: "eth0"}
	have := []state.Endpoint{
		{NetworkID: "b", Key: "b", Interface: "eth3"}, {NetworkID: "gone", Key: "gone", Interface: "eth0", NetworkName: "gone"},
	}

	twice := plans("bridge a", "bridge b")
	for i := range twice {
		twice[i].set.DriverOpts = map[string]string{optionIfname: "wan0"}
	}

	for _, v := range []struct {
		what  string
		plans []endpointPlan
		have  []state.Endpoint
		want  string
	}{
		{"in order", plans("bridge a", "bridge b"), nil, "eth0 eth1"},
		{"around a requested name", named, nil, "eth1 eth0 eth2"},
		{"around what is and what goes", plans("bridge a", "bridge b", "bridge c"), have, "eth1 eth3 eth2"},
		{"twice", twice, nil, "wan0 of network b is in use on network a"},
	} {
		err := nameInterfaces(v.plans, v.have)
		var got []string
		for _, p := range v.plans {
			got = append(got, p.iface)
		}
		if err != nil {
			got = []string{err.Error()}
		}
		if s := strings.Join(got, " "); !strings.Contains(s, v.want) {
			t.Errorf("%s: %s, want %s", v.what, s, v.want)
		}
	}
}

// TestGatewaysOfBothFamilies: each family's default route has its own choice, and the container's ports follow IPv4's.
func TestGatewaysOfBothFamilies(t *testing.T) {
	subnet := func(s string) []netdriver.Subnet { return []netdriver.Subnet{{Prefix: netip.MustParsePrefix(s)}} }
	in := plans("high four", "bridge both", "overlay wide")
	in[1].network.Subnets = slices.Concat(subnet("10.1.0.0/24"), subnet("fd00:1::/64"))
	in[0].network.Subnets = subnet("10.2.0.0/24")
	if v4, v6 := gatewayOf(in, false), gatewayOf(in, true); v4 != 0 || v6 != 1 {
		t.Errorf("gateways %d and %d", v4, v6)
	}
	if v6 := gatewayOf(in[:1], true); v6 != -1 {
		t.Errorf("IPv6 through a network without it: %d", v6)
	}
}

func TestCheckOverlap(t *testing.T) {
	for subnet, isRefused := range map[string]bool{"10.0.0.0/16": true, "10.1.0.0/16": false, "0.0.0.0/0": false} { // the last is Calico's
		on := func(scope, subnet string) endpointPlan {
			return endpointPlan{network: &catalog.Network{Scope: scope, Subnets: []netdriver.Subnet{{Prefix: netip.MustParsePrefix(subnet)}}}}
		}
		local, overlay := on(catalog.ScopeLocal, subnet), on(catalog.ScopeGlobal, "10.0.1.0/24")
		for _, plans := range [][]endpointPlan{{local, overlay}, {overlay, local}} {
			if err := checkOverlap(plans); (err != nil) != isRefused {
				t.Errorf("%s beside 10.0.1.0/24: %v", subnet, err)
			}
		}
	}
}
