package engine

import (
	"net/netip"
	"testing"

	"github.com/moby/moby/api/types/network"

	"github.com/minictl/minictl/cluster/store/memstore"
	"github.com/minictl/minictl/netdriver"
)

// TestBridgeBesideDocker: the default bridge leaves its subnet to a link that had it first after a reboot, unless it was asked for.
func TestBridgeBesideDocker(t *testing.T) {
	e := newHost(t, memstore.New(), "host1")
	e.drivers = map[string]netdriver.Driver{netdriver.TypeBridge: fakeOverlay{}}
	on := func(link string) {
		subnet := netip.MustParsePrefix("172.17.0.0/16")
		e.cfg.Routes = func() ([]netip.Prefix, error) { return []netip.Prefix{subnet}, nil }
		e.cfg.Addresses = func() (map[string][]netip.Prefix, error) {
			return map[string][]netip.Prefix{link: {netip.PrefixFrom(subnet.Addr().Next(), subnet.Bits())}}, nil
		}
	}

	var id string
	settled := func(what, want string) {
		t.Helper()
		if err := e.updateBridge(); err != nil {
			t.Fatalf("%s: %v", what, err)
		}
		for _, n := range e.networks.Local() {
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
	on(defaultBridgeLink)
	settled("with its own link", "172.17.0.0/16")
	on("docker0")
	settled("beside docker", "172.18.0.0/16")
	settled("from then on", "172.18.0.0/16")

	e.cfg.Defaults.Bridge = request("bridge", nil, nil, "172.17.0.0/16")
	e.cfg.Addresses = nil
	settled("as asked", "172.17.0.0/16")
	on("docker0")
	settled("as asked, beside docker", "172.17.0.0/16")
}
