package networks_test

import (
	"net/netip"
	"testing"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host"
	"github.com/minictl/minictl/cmd/internal/host/hosttest"
	"github.com/minictl/minictl/netdriver"
)

// TestBridgeBesideDocker checks that the default bridge moves to another subnet if another link has taken its subnet,
// unless that subnet was configured.
func TestBridgeBesideDocker(t *testing.T) {
	h := hosttest.New(t, memstore.New(), "host1")
	h.Reconfigure(t, func(cfg *host.Config) { cfg.Drivers = []netdriver.Driver{anyBridge{}} })
	on := func(link string) {
		subnet := netip.MustParsePrefix("172.17.0.0/16")
		h.Networks.Routes.SetRoutes(func() ([]netip.Prefix, error) { return []netip.Prefix{subnet}, nil })
		h.Networks.Routes.SetAddresses(func() (map[string][]netip.Prefix, error) {
			return map[string][]netip.Prefix{link: {netip.PrefixFrom(subnet.Addr().Next(), subnet.Bits())}}, nil
		})
	}

	var id string
	settled := func(what, want string) {
		t.Helper()
		if err := h.Networks.Local.UpdateBridge(t.Context()); err != nil {
			t.Fatalf("%s: %v", what, err)
		}
		for _, n := range h.Catalog.Local() {
			if n.Name != network.NetworkBridge {
				continue
			}
			if got := n.Subnets[0].Prefix.String(); got != want || id != "" && id != n.ID {
				t.Errorf("%s: network %s has %s, want %s of %s", what, n.ID, got, want, id)
			}
			id = n.ID
		}
	}

	settled("alone", "172.17.0.0/16")
	on(api.BridgeLink)
	settled("with its own link", "172.17.0.0/16")
	on("docker0")
	settled("beside docker", "172.18.0.0/16")
	settled("from then on", "172.18.0.0/16")

	h.Networks.Local.SetBridge(request("bridge", nil, nil, "172.17.0.0/16"))
	h.Networks.Routes.SetAddresses(nil)
	settled("as asked", "172.17.0.0/16")
	on("docker0")
	settled("as asked, beside docker", "172.17.0.0/16")
}

// TestGatewayBridgeBesideDocker checks that the unused gateway bridge moves to another subnet if Docker has taken its subnet meanwhile.
func TestGatewayBridgeBesideDocker(t *testing.T) {
	h := hosttest.New(t, memstore.New(), "host1")
	subnetOfGateway := func() netip.Prefix {
		t.Helper()
		n, err := h.Networks.Local.GatewayBridge(t.Context(), h.Catalog.Local(), false)
		if err != nil {
			t.Fatal(err)
		}
		return n.Subnets[0].Prefix
	}

	first := subnetOfGateway()
	h.Networks.Routes.SetRoutes(func() ([]netip.Prefix, error) { return []netip.Prefix{first}, nil })
	h.Networks.Routes.SetAddresses(func() (map[string][]netip.Prefix, error) {
		return map[string][]netip.Prefix{"br-0123456789ab": {netip.PrefixFrom(first.Addr().Next(), first.Bits())}}, nil
	})
	if second := subnetOfGateway(); second == first || subnetOfGateway() != second {
		t.Errorf("the subnet was %s, and is %s", first, second)
	}
}

// anyBridge is a bridge driver that accepts every network.
type anyBridge struct{ hosttest.Overlay }

func (anyBridge) Type() string { return netdriver.TypeBridge }
