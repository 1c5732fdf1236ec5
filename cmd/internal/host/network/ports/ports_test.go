package ports

import (
	"fmt"
	"net/netip"
	"path/filepath"
	"testing"

	"github.com/minictl/minictl/cmd/internal/host/network/catalog"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/bridge"
	"github.com/minictl/minictl/netdriver/portmap"
)

// Whether -p 8080:80 takes a port of the host depends on the endpoint's network.
func TestSplit(t *testing.T) {
	db, err := state.Open(filepath.Join(t.TempDir(), "state.db"))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()

	networks := catalog.New(catalog.Config{State: db})
	ps := New(Config{Catalog: networks, IsPlugin: func(driver string) bool { return driver == "weave" }})
	address := netip.MustParsePrefix("172.18.0.2/16")
	loopback := netip.MustParseAddr("127.0.0.1")
	bound := map[string]string{bridge.OptionHostBinding: "192.0.2.1"}

	for _, c := range []struct {
		name, driver string
		options      map[string]string
		address      netip.Prefix // the endpoint's
		hostIP       netip.Addr
		want         string
	}{
		{"the network's default address", "bridge", bound, address, netip.Addr{}, "reserve 192.0.2.1:8080"},
		{"the user's address wins", "bridge", bound, address, loopback, "reserve 127.0.0.1:8080"},
		{"IPv4 to a container without it", "bridge", nil, netip.Prefix{}, loopback, ""},
		{"CNI has no address yet", "cni", nil, netip.Prefix{}, loopback, "reserve 127.0.0.1:8080"},
		{"routed", "bridge", map[string]string{bridge.OptionMode4: "routed"}, address, netip.IPv4Unspecified(), "direct 0:80"},
		{"routed, on one address", "bridge", map[string]string{bridge.OptionMode4: "routed"}, address, loopback, "refused"},
		{"on the LAN", "macvlan", nil, address, loopback, "direct 0:80"},
		{"left to a plugin", "weave", nil, address, loopback, "direct 8080:80"},
	} {
		n := &catalog.Network{ID: c.name, Driver: c.driver, Options: c.options, Subnets: []netdriver.Subnet{{Prefix: address.Masked()}}}
		if err := networks.Keep(n); err != nil {
			t.Fatal(err)
		}

		req := portmap.Request{Proto: "tcp", HostIP: c.hostIP, First: 8080, Last: 8080, ContainerPort: 80}
		ep := state.Endpoint{NetworkID: n.ID, Address: c.address}
		held, direct := ps.split(ep, []portmap.Request{req})

		got := ""
		for _, r := range held {
			got += fmt.Sprintf("reserve %s:%d", r.HostIP, r.First)
		}
		for _, m := range direct {
			got += fmt.Sprintf("direct %d:%d", m.HostPort, m.ContainerPort)
		}
		if ps.checkRouted(ep, []portmap.Request{req}) != nil {
			got = "refused"
		}
		if got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}
