package endpoints

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/netdriver"
)

// describedPlans returns a plan for each description, which is a network's name followed by its properties.
func describedPlans(descriptions string) (out []endpointPlan) {
	ipv4 := netdriver.Subnet{Prefix: netip.MustParsePrefix("10.0.0.0/24"), Gateway: netip.MustParseAddr("10.0.0.1")}
	ipv6 := netdriver.Subnet{Prefix: netip.MustParsePrefix("fd00::/64"), Gateway: netip.MustParseAddr("fd00::1")}

	for description := range strings.SplitSeq(descriptions, ", ") {
		words := strings.Fields(description)
		n := &catalog.Network{ID: words[0], Name: words[0], Driver: netdriver.TypeOverlay, Subnets: []netdriver.Subnet{ipv4}}
		p := endpointPlan{network: n, key: n.Name, set: &network.EndpointSettings{}}
		for _, property := range words[1:] {
			switch property {
			case "one":
				n.Labels = map[string]string{api.LabelOneInterface: "true"}
			case "bridge":
				n.Driver = netdriver.TypeBridge
			case "internal":
				n.Internal = true
			case "dual":
				n.Subnets = []netdriver.Subnet{ipv4, ipv6}
			case "ipv6":
				n.Subnets = []netdriver.Subnet{ipv6}
			case "high":
				p.set.GwPriority = 1
			case "plugin":
				p.byPlugin = true
			}
		}
		out = append(out, p)
	}
	return out
}

func TestCarrierChoice(t *testing.T) {
	visible, hidden := state.Endpoint{}, state.Endpoint{Carrier: "gone"}

	for _, c := range []struct {
		networks       string
		have           []state.Endpoint
		isIPv6OnlyHost bool
		want           string // empty if the gateway endpoint is not hidden
	}{
		{networks: "a"},
		{networks: "a one", want: "a"},
		{networks: "b one, a one", want: "a"},
		{networks: "b one high, a one", want: "b"},
		{networks: "b one, a", want: "a"},
		{networks: "a one internal"},
		{networks: "a one internal high, b one", want: "b"},
		{networks: "a one high, b one dual", want: "b"},
		{networks: "a one ipv6"},
		{networks: "a one, b one ipv6"},
		{networks: "a one, b bridge", want: "a"},
		{networks: "b one, a bridge"},
		{networks: "b one dual, a bridge", want: "b"},
		{networks: "a one, b bridge high"},
		{networks: "a one high, b bridge plugin"},
		{networks: "a one", isIPv6OnlyHost: true},
		{networks: "a one dual", isIPv6OnlyHost: true, want: "a"},
		{networks: "a one", have: []state.Endpoint{visible}},
		{networks: "a", have: []state.Endpoint{hidden}, want: "a"},
	} {
		plans := describedPlans(c.networks)
		got := ""
		if i := chooseCarrier(plans, c.have, c.isIPv6OnlyHost); i >= 0 {
			got = plans[i].network.Name
		}
		if got != c.want {
			t.Errorf("%+v: the carrier is %q", c, got)
		}
	}
}
