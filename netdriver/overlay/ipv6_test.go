package overlay

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/minictl/minictl/netdriver"
)

func TestIPv6NeedsRoom(t *testing.T) {
	for _, c := range []struct {
		subnet, host string
		path         int
		option, want string
	}{
		{"fd00::/64", "192.0.2.1", 1280, "", "take 50 of the 1280 that the path between the hosts carries: raise the MTU of every host's data path interface to 1330"},
		{"fd00::/64", "2001:db8::1", 1349, "", "to 1350 or more"},
		{"fd00::/64", "192.0.2.1", 1330, "", "<nil>"},
		{"fd00::/64", "192.0.2.1", 1500, "1279", "IPv6 needs an MTU of 1280, not 1279"},
		{"10.0.0.0/24", "192.0.2.1", 1280, "", "<nil>"},
	} {
		d := &Driver{path: netdriver.DataPath{Addr: netip.MustParseAddr(c.host), MTU: c.path}}
		err := d.Check(netdriver.Network{
			VNI: 1, Subnets: []netdriver.Subnet{{Prefix: netip.MustParsePrefix(c.subnet)}}, Options: map[string]string{optionMTU: c.option},
		})
		if !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestMTUIsWhatPassesWhole(t *testing.T) {
	d := &Driver{path: netdriver.DataPath{Addr: netip.IPv4Unspecified(), Namespace: "tunnel", MTU: 1320}}
	if mtu, err := d.MTU(dualNetwork(0)); mtu != 1270 || err != nil {
		t.Errorf("%d, %v", mtu, err)
	}
}
