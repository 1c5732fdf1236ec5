package networks_test

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/host/hosttest"
)

func prefixList(text string) (out []netip.Prefix) {
	for field := range strings.FieldsSeq(text) {
		out = append(out, netip.MustParsePrefix(field))
	}
	return out
}

func TestSubnetsAvoidProviderNetworks(t *testing.T) {
	for name, c := range map[string]struct{ ownRoutes, memberAddr, memberRoutes, pool, want string }{
		"nothing clashes":          {"192.168.1.0/24 192.168.1.1/32", "172.31.0.11", "", "", "10.0.0.0/24"},
		"this host's gateway":      {"10.0.0.0/24 10.0.0.1/32", "203.0.113.7", "", "", "10.1.0.0/24"},
		"a member's address":       {"", "10.0.7.11", "", "", "10.1.0.0/24"},
		"two clouds":               {"10.0.0.1/32", "203.0.113.7", "10.1.4.0/24 10.1.4.1/32", "", "10.2.0.0/24"},
		"AWS":                      {"", "172.31.32.5", "", "172.31.0.0/16 172.30.0.0/16", "172.30.0.0/24"},
		"192.168":                  {"192.168.64.1/32", "203.0.113.7", "", "192.168.0.0/16 10.9.0.0/16", "10.9.0.0/24"},
		"a pool cut from it":       {"10.0.0.1/32", "10.0.0.12", "", "10.0.128.0/17", "10.0.128.0/24"},
		"a route outranks a guess": {"10.0.0.0/16", "10.1.9.9", "", "10.0.0.0/15", "10.1.0.0/24"},
	} {
		t.Run(name, func(t *testing.T) {
			h := hosttest.New(t, memstore.New(), "host1")
			h.Networks.Routes.SetRoutes(func() ([]netip.Prefix, error) { return prefixList(c.ownRoutes), nil })
			member := cluster.Node{ID: "host2", Name: "host2", Addr: netip.MustParseAddrPort(c.memberAddr + ":7946"), Routes: prefixList(c.memberRoutes)}
			h.Cluster.Hosts = []cluster.Member{{Node: member, State: cluster.Up}}
			if _, err := h.Networks.Subnets.SetPools(t.Context(), prefixList(c.pool), 0); err != nil {
				t.Fatal(err)
			}

			if _, err := h.Networks.NetworkCreate(t.Context(), request("ov", nil, nil)); err != nil {
				t.Fatal(err)
			}
			n, err := h.Catalog.Find(t.Context(), "ov")
			if err != nil || n.Subnets[0].Prefix.String() != c.want {
				t.Errorf("got %+v, %v; want %s", n, err, c.want)
			}
		})
	}
}
