package ingress_test

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/host"
	"github.com/minictl/minictl/cmd/internal/host/hosttest"
	"github.com/minictl/minictl/netdriver/netdrivertest"
)

// A host is off the network for as long as that would hide something from it, and keeps its ports open.
func TestKeepApart(t *testing.T) {
	netdrivertest.NewNS(t)
	st := memstore.New()
	publishService(t, st, "web", 80)

	var routes, addresses []netip.Prefix
	listings := 0
	h := hosttest.New(t, st, "a")
	h.Reconfigure(t, func(cfg *host.Config) {
		cfg.Routes = func() ([]netip.Prefix, error) {
			listings++
			return slices.Clone(routes), nil
		}
		cfg.Addresses = func() (map[string][]netip.Prefix, error) { return map[string][]netip.Prefix{"eth0": addresses}, nil }
	})

	for _, c := range []struct{ what, route, address, hidden string }{
		{"another LAN", "192.168.1.0/24", "192.168.1.5/24", ""},
		{"the same LAN", "10.0.0.0/24", "10.0.0.5/24", "10.0.0.0/24"},
		{"a wide route", "10.0.0.0/8", "192.168.1.5/24", ""},
		{"a name server", "10.0.0.2/32", "192.168.1.5/24", "10.0.0.2/32"},
		{"a wide LAN, with the host in the subnet", "10.0.0.0/16", "10.0.0.5/16", "10.0.0.5/32"},
		{"a wide LAN, with the host outside", "10.0.0.0/16", "10.0.7.5/16", ""},
	} {
		routes, addresses = []netip.Prefix{netip.MustParsePrefix(c.route)}, []netip.Prefix{netip.MustParsePrefix(c.address)}
		h.Ingress.RoutesChanged()
		if err := h.Ingress.Sync(t.Context()); err != nil {
			t.Fatalf("%s: %v", c.what, err)
		}

		h.Mesh.Port(t, 80)
		apart, said := c.hidden != "", fmt.Sprint(h.Networks.Routes.OverlapWarnings(t.Context()))
		if apart != (h.Ingress.Endpoint() == nil) || apart != (len(h.Mesh.Desired.Self.Addresses) == 0) ||
			apart != strings.Contains(said, "network ingress (10.0.0.0/24) overlaps "+c.hidden) {
			t.Errorf("%s: endpoint %v, and info says %q", c.what, h.Ingress.Endpoint(), said)
		}
	}

	before := listings
	if err := h.Ingress.Sync(t.Context()); err != nil || listings != before {
		t.Errorf("unchanged routes were listed %d times: %v", listings-before, err)
	}

	// With a port, the network can be removed only while it is in a member's way.
	if err := h.Networks.NetworkRemove(t.Context(), "ingress"); !errdefs.IsPermissionDenied(err) {
		t.Errorf("removed without need: %v", err)
	}

	lan := netip.MustParsePrefix("10.0.0.0/24")
	h.Cluster.Hosts = append(h.Cluster.Hosts, cluster.Member{Node: cluster.Node{ID: "b", Routes: []netip.Prefix{lan}}})
	if err := h.Networks.NetworkRemove(t.Context(), "ingress"); err != nil {
		t.Fatal(err)
	}
	if err := h.Ingress.Sync(t.Context()); err != nil || lan.Overlaps(h.Ingress.Endpoint().Address) {
		t.Errorf("afterwards: %v, %v", h.Ingress.Endpoint(), err)
	}
}
