package networks_test

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/host/hosttest"
	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/bridge"
)

// A bridge may not shadow the host's own network, or the parts of it that the host needs. Other subnets are allowed.
func TestHostsOwnNetwork(t *testing.T) {
	h := hosttest.New(t, memstore.New(), "host1")
	h.Networks.Routes.SetRoutes(func() ([]netip.Prefix, error) {
		return []netip.Prefix{netip.MustParsePrefix("10.20.0.0/16"), netip.MustParsePrefix("10.20.0.1/32")}, nil
	})

	for _, c := range []struct {
		what, subnet string
		n            catalog.Network
		want         string
	}{
		{"the LAN", "10.20.0.0/16", catalog.Network{}, "this host is on 10.20.0.0/16 itself, by eth0, and 10.20.0.0/16 would take it from there; choose another --subnet, or --driver macvlan"},
		{"its part with the host", "10.20.7.0/24", catalog.Network{}, "this host is on 10.20.0.0/16 itself"},
		{"its part with the gateway", "10.20.0.0/24", catalog.Network{}, "this host is on 10.20.0.0/16 itself"},
		{"another part", "10.20.9.0/24", catalog.Network{}, ""},
		{"more than the LAN, whose route is the narrower one", "10.0.0.0/8", catalog.Network{}, ""},
		{"an address for itself", "10.30.0.0/24", catalog.Network{}, ""},
		{"of IPv6", "fd00:20::/64", catalog.Network{}, "this host is on fd00:20::/64 itself, by eth0"},
		{"as the default bridge's", "10.20.0.0/16", catalog.Network{Name: "bridge"}, "choose another --bip"},
		{"by a bridge that holds the LAN's card", "10.20.0.0/16", catalog.Network{Options: map[string]string{bridge.OptionName: "eth0"}}, ""},
		{"by a bridge without an address", "10.20.0.0/16", catalog.Network{Options: map[string]string{bridge.OptionNoAddress: "true"}}, ""},
		{"by macvlan", "10.20.0.0/16", catalog.Network{Driver: netdriver.TypeMacvlan}, ""},
	} {
		h.Networks.Routes.SetAddresses(func() (map[string][]netip.Prefix, error) {
			return map[string][]netip.Prefix{"eth0": {netip.MustParsePrefix("10.20.7.5/16"), netip.MustParsePrefix("10.30.0.9/32"), netip.MustParsePrefix("fd00:20::5/64")}}, nil
		})
		if c.n.Driver == "" {
			c.n.Driver = netdriver.TypeBridge
		}
		c.n.Subnets = hosttest.Subnet(t, c.subnet)
		err := h.Networks.Routes.CheckHostLAN(&c.n)
		if c.want == "" && err != nil || c.want != "" && (!errdefs.IsPermissionDenied(err) || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: %v, want %q", c.what, err, c.want)
		}
	}
}

// TestRoutesAreNoReason checks that a member's wide VPN routes do not prevent creating networks, and that messages name
// the route or address that does conflict.
func TestRoutesAreNoReason(t *testing.T) {
	h := hosttest.New(t, memstore.New(), "host1")
	vpn := []netip.Prefix{netip.MustParsePrefix("0.0.0.0/1"), netip.MustParsePrefix("128.0.0.0/1"), netip.MustParsePrefix("10.0.0.0/8"), netip.MustParsePrefix("8000::/1")}
	h.Cluster.Hosts = []cluster.Member{{
		Node: cluster.Node{ID: "host2", Name: "host2", Addr: netip.MustParseAddrPort("10.0.0.12:7946"), Routes: vpn}, State: cluster.Up,
	}}

	on := true
	if _, err := h.Networks.NetworkCreate(t.Context(), request("ov", nil, &on)); err != nil {
		t.Fatal(err)
	}

	n, err := h.Catalog.Find(t.Context(), "ov")
	if err != nil {
		t.Fatal(err)
	}

	if got := n.Subnets[0].Prefix.String(); got != "10.1.0.0/24" { // a member is in 10.0.0.0/16
		t.Errorf("ov has %s", got)
	}

	routed := []netip.Prefix{netip.MustParsePrefix("10.0.2.0/24")}
	if _, err := h.Networks.Subnets.SetPools(t.Context(), routed, 24); err != nil {
		t.Fatal(err)
	}
	if _, err := h.Networks.NetworkCreate(t.Context(), request("nope", nil, nil)); err == nil || !strings.Contains(err.Error(), "(host1 routes 10.0.2.0/24); give one with --subnet") {
		t.Errorf("the only subnet is a route: %v", err)
	}
	resp, err := h.Networks.NetworkCreate(t.Context(), request("lan", nil, nil, "10.0.0.0/24"))
	if err != nil || !strings.Contains(resp.Warning, "host2 has the address 10.0.0.12, which is in 10.0.0.0/24") {
		t.Errorf("an overlay on a member's network: %+v, %v", resp, err)
	}
}
