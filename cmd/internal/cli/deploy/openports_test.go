package deploy

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
)

func openPort(published, target uint32, public string, isNew bool) api.OpenPort {
	addr, _ := netip.ParseAddr(public)
	config := swarm.PortConfig{PublishedPort: published, TargetPort: target, Protocol: network.TCP}
	return api.OpenPort{PortConfig: config, Service: "shop_a", Public: addr, New: isNew}
}

func TestNewPortsAreListed(t *testing.T) {
	got := describeNewPorts([]api.OpenPort{
		openPort(0, 80, "", true), openPort(79, 79, "", false), openPort(80, 80, "203.0.113.1", true), openPort(81, 81, "203.0.113.1", true),
	})
	want := []string{"a free port for 80 of shop_a on every host", "ports 80-81 of shop_a on every host, public at 203.0.113.1"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}

func TestPrivatePortsAreExplained(t *testing.T) {
	ports := []api.OpenPort{openPort(15432, 5432, "203.0.113.1", true), openPort(6379, 6379, "", false)}
	ports[0].PrivateOnly, ports[1].PrivateOnly = true, true

	got := fmt.Sprint(describeNewPorts(ports), adviseOnPorts(ports))
	want := `[port 15432 of shop_a on every host, to private addresses only] ` +
		`[port 15432 of shop_a (PostgreSQL) answers only private addresses. To open it to all, write "0.0.0.0:15432:5432" in ports]`
	if got != want {
		t.Errorf("got %s", got)
	}
}
