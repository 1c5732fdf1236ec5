package engine

import (
	"strings"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cmd/internal/catalog"
	"github.com/minictl/minictl/cmd/internal/state"
	"github.com/minictl/minictl/netdriver"
)

func plans(names ...string) []endpointPlan {
	var out []endpointPlan
	for _, n := range names {
		kind, name, _ := strings.Cut(n, " ")
		j := endpointPlan{network: &catalog.Network{ID: name, Name: name, Driver: netdriver.TypeBridge, Subnets: make([]netdriver.Subnet, 1)}, key: name, set: &network.EndpointSettings{}}
		switch kind {
		case "overlay":
			j.network.Driver = netdriver.TypeOverlay
		case "internal":
			j.network.Internal = true
		case "high":
			j.set.GwPriority = 5
		case "low":
			j.set.GwPriority = -5
		}
		out = append(out, j)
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
		{"around a wish", named, nil, "eth1 eth0 eth2"},
		{"around what is and what goes", plans("bridge a", "bridge b", "bridge c"), have, "eth1 eth3 eth2"},
		{"twice", twice, nil, "wan0 of network b is in use on network a"},
	} {
		err := nameInterfaces(v.plans, v.have)
		var got []string
		for _, j := range v.plans {
			got = append(got, j.iface)
		}
		if err != nil {
			got = []string{err.Error()}
		}
		if s := strings.Join(got, " "); !strings.Contains(s, v.want) {
			t.Errorf("%s: %s, want %s", v.what, s, v.want)
		}
	}
}

func TestEndpointOptions(t *testing.T) {
	for name, ok := range map[string]bool{
		"eth0": true, "wan-1.7": true, "": false, "lo": false, "..": false, "a/b": false, "a b": false, "0123456789abcdef": false,
	} {
		if err := checkDriverOpts(map[string]string{optionIfname: name}); (err == nil) != ok || err != nil && !errdefs.IsInvalidArgument(err) {
			t.Errorf("ifname %q: %v", name, err)
		}
	}

	for s, ok := range map[string]bool{
		"net.ipv4.conf.IFNAME.log_martians=1": true, "net.ipv4.conf.ifname.log_martians=1,net.ipv6.conf.IFNAME.accept_ra=2": true,
		"": false, "net.ipv4.conf.eth0.log_martians=1": false, "net.ipv4.ip_forward=1": false, "kernel.a.b.IFNAME.c=1": false,
		"net.ipv4.conf.IFNAME.log_martians": false, "net...IFNAME.x=1": false, "net.a/../b.c.IFNAME.d=1": false,
	} {
		if err := checkDriverOpts(map[string]string{optionSysctls: s}); (err == nil) != ok || err != nil && !errdefs.IsInvalidArgument(err) {
			t.Errorf("sysctls %q: %v", s, err)
		}
	}

	if err := checkDriverOpts(map[string]string{"of.another.driver": "x"}); err != nil {
		t.Error(err)
	}
}

// FuzzEndpointSysctls wants that no setting gets out of the endpoint's own interface.
func FuzzEndpointSysctls(f *testing.F) {
	f.Add("net.ipv4.conf.IFNAME.log_martians=1,net.ipv4.conf.ifname.forwarding=0")
	f.Fuzz(func(t *testing.T, s string) {
		keys, values, err := endpointSysctls(s)
		if err != nil {
			return
		}
		if len(keys) != len(values) || len(keys) == 0 {
			t.Errorf("%q: %d keys, %d values", s, len(keys), len(values))
		}
		for _, k := range keys {
			if strings.ContainsAny(k, "/ ") || strings.Contains(k, "..") || !strings.HasPrefix(k, "net.") || strings.Count(k, ".IFNAME.") != 1 {
				t.Errorf("%q gives %q", s, k)
			}
		}
	})
}

func TestEditLines(t *testing.T) {
	old := "127.0.0.1\tlocalhost\n10.0.0.2\tabc\n192.0.2.7 mine"
	got := string(editLines([]byte(old), map[string]bool{"10.0.0.2\tabc\n": true}, []string{"10.0.1.2\tabc\n", ""}))
	if want := "127.0.0.1\tlocalhost\n192.0.2.7 mine\n10.0.1.2\tabc\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestLinkParts(t *testing.T) {
	for s, want := range map[string]string{"web": "web as web", "web:db": "web as db", "": "", ":a": "", "a:": "", "a:b:c": ""} {
		target, alias, err := parseLink(s)
		if (err == nil) != (want != "") || err == nil && target+" as "+alias != want {
			t.Errorf("%q: %s as %s, %v", s, target, alias, err)
		}
	}
}
