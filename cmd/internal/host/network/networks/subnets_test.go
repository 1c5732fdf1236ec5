package networks_test

import (
	"maps"
	"net/netip"
	"strings"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/host/hosttest"
	"github.com/minictl/minictl/cmd/internal/host/network/networks"
)

// request returns a request to create an overlay with the given subnets.
func request(name string, ipv4, ipv6 *bool, subnets ...string) network.CreateRequest {
	r := network.CreateRequest{Name: name, Driver: "overlay", EnableIPv4: ipv4, EnableIPv6: ipv6, IPAM: &network.IPAM{}}
	for _, s := range subnets {
		r.IPAM.Config = append(r.IPAM.Config, network.IPAMConfig{Subnet: netip.MustParsePrefix(s)})
	}
	return r
}

func option(r network.CreateRequest, key, value string) network.CreateRequest {
	r.Options = maps.Clone(r.Options)
	if r.Options == nil {
		r.Options = map[string]string{}
	}
	r.Options[key] = value
	return r
}

// TestSubnetsChosen checks the subnets, or the error message, that each request results in.
func TestSubnetsChosen(t *testing.T) {
	on, off := new(bool), new(bool)
	*on = true
	h := hosttest.New(t, memstore.New(), "host")
	ula := h.Networks.Subnets.ClusterULA().Base
	nth := func(n byte) string {
		a := ula.Addr().As16()
		a[7] = n
		return netip.PrefixFrom(netip.AddrFrom16(a), 64).String()
	}

	for _, c := range []struct {
		what string
		req  network.CreateRequest
		want string // subnets, or a part of the refusal
	}{
		{"neither said", request("a", nil, nil), "10.0.0.0/24"},
		{"both", request("b", nil, on), "10.0.1.0/24 " + nth(0)},
		{"IPv6 alone", request("c", off, on), nth(1)},
		{"a subnet of IPv6 asks for it", request("d", nil, nil, "fd00:7::/64"), "10.0.3.0/24 fd00:7::/64"}, // 10.0.2.0/24 is a route
		{"IPv4 comes first", request("e", nil, on, "fd00:8::/64", "10.9.0.0/24", "10.8.0.0/24"), "10.9.0.0/24 10.8.0.0/24 fd00:8::/64"},
		{"sizes", request("f", nil, on, "::/80", "0.0.0.0/22"), "10.0.4.0/22 " + netip.PrefixFrom(netip.MustParsePrefix(nth(2)).Addr(), 80).String()},
		{"what overlaps another", request("g", nil, nil, "10.70.0.0/24", "fd00:7::/48"), "Pool overlaps with other one on this address space: network d has fd00:7::/64"},
		{"what overlaps itself", request("g", nil, nil, "10.70.0.0/24", "10.70.0.0/25"), "subnets 10.70.0.0/24 and 10.70.0.0/25 overlap"},
		{"IPv6 refused", request("g", nil, off, "fd00:9::/64"), "subnet fd00:9::/64 is IPv6, which is disabled"},
		{"IPv4 refused", request("g", off, on, "10.70.0.0/24"), "subnet 10.70.0.0/24 is IPv4, which is disabled"},
		{"neither", request("g", off, nil), "IPv4 or IPv6 must be enabled"},
		{"both by an option", option(request("h", nil, nil), networks.OptionIPv6, "true"), "10.0.8.0/24 " + nth(3)},
		{"an option against what is said", option(request("i", nil, off), networks.OptionIPv6, "1"), "10.0.9.0/24"},
		{"IPv6 alone by options", option(option(request("j", nil, nil), networks.OptionIPv6, "true"), networks.OptionIPv4, "false"), nth(4)},
		{"an option that is no answer", option(request("k", nil, nil), networks.OptionIPv6, "yes"), `driver-opt "com.docker.network.enable_ipv6" is not a valid bool: "yes"`},
	} {
		t.Run(c.what, func(t *testing.T) {
			resp, err := h.Networks.NetworkCreate(t.Context(), c.req)
			if err != nil {
				if !strings.Contains(err.Error(), c.want) || !errdefs.IsInvalidArgument(err) && !errdefs.IsPermissionDenied(err) {
					t.Errorf("%v, want %q", err, c.want)
				}
				return
			}

			n, err := h.Catalog.Find(t.Context(), resp.ID)
			if err != nil {
				t.Fatal(err)
			}

			var got []string
			for _, s := range n.Subnets {
				got = append(got, s.Prefix.String())
				if !s.Prefix.Contains(s.Gateway) {
					t.Errorf("gateway %s of %s", s.Gateway, s.Prefix)
				}
			}

			if s := strings.Join(got, " "); s != c.want {
				t.Errorf("%s, want %s", s, c.want)
			}
		})
	}
}

// TestChosenPools checks that each address family uses its configured pools, or else the default pools.
func TestChosenPools(t *testing.T) {
	on := true
	for _, c := range []struct {
		bases string
		bits  int
		want  string
	}{
		{"10.20.0.0/16", 26, "10.20.0.0/26 fd"},
		{"10.20.0.0/16 fd00:20::/48", 0, "10.20.0.0/24 fd00:20::/64"},
		{"fd00:20::/48 10.20.0.0/16", 26, "10.20.0.0/26 fd00:20::/64"},
		{"fd00:20::/48", 0, "10.0.0.0/24 fd00:20::/64"},
		{"fd00:20::/48", 112, "10.0.0.0/24 fd00:20::/112"},
	} {
		h := hosttest.New(t, memstore.New(), "host")
		var bases []netip.Prefix
		for _, b := range strings.Fields(c.bases) {
			bases = append(bases, netip.MustParsePrefix(b))
		}

		if _, err := h.Networks.Subnets.SetPools(t.Context(), bases, c.bits); err != nil {
			t.Fatal(err)
		}
		if _, err := h.Networks.NetworkCreate(t.Context(), request("n", nil, &on)); err != nil {
			t.Fatal(err)
		}

		n, err := h.Catalog.Find(t.Context(), "n")
		if err != nil {
			t.Fatal(err)
		}

		if got := n.Subnets[0].Prefix.String() + " " + n.Subnets[1].Prefix.String(); !strings.HasPrefix(got, c.want) {
			t.Errorf("%s by %d: %s, want %s", c.bases, c.bits, got, c.want)
		}
	}
}
