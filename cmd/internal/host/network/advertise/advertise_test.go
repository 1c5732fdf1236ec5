package advertise

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/minictl/minictl/netdriver/netdrivertest"
)

func TestForStore(t *testing.T) {
	for _, c := range []struct{ advertise, want string }{
		{"lo", "127.0.0.1:7946"},
		{"lo:7000", "127.0.0.1:7000"},
		{"127.0.0.1", "127.0.0.1:7946"},
		{"127.0.0.1:7000", "127.0.0.1:7000"},
		{"lo:2376", "127.0.0.1:7946"}, // as the tutorial types it: dockerd's port
		{"", "127.0.0.1:7946"},        // what leads to the store
		{"lo:x", `"x" is not a port`},
		{"nope", "--cluster-advertise nope is neither an address nor an interface"},
	} {
		o, err := ForStore(c.advertise, "127.0.0.1:2379")
		if err != nil {
			if !strings.Contains(err.Error(), c.want) {
				t.Errorf("%q: %v, want %s", c.advertise, err, c.want)
			}
			continue
		}
		if want, err := netip.ParseAddrPort(c.want); err != nil || o.Advertise != want || o.MTU == 0 {
			t.Errorf("%q: %+v, want %s", c.advertise, o, c.want)
		}
	}
}

func TestOptions(t *testing.T) {
	netdrivertest.NewNS(t)
	for _, command := range []string{
		"ip link add eth0 mtu 1400 type veth peer name eth1", "ip link set eth0 up", "ip link set eth1 up",
		"ip addr add 10.0.0.5/24 dev eth0", "ip addr add 10.1.0.5/24 dev eth1", "ip route add default via 10.0.0.1",
	} {
		netdrivertest.MustRun(t, "", command)
	}

	const public = "203.0.113.7"
	for _, c := range []struct {
		Flags
		want string // advertised and bound control port, advertised and bound data path; or the error
	}{
		{Flags{}, "10.0.0.5:7946 - 10.0.0.5 - 1400"},
		{Flags{Towards: "10.1.0.9:7946"}, "10.1.0.5:7946 - 10.1.0.5 -"},
		{Flags{Listen: "0.0.0.0:3000"}, "10.0.0.5:3000 - 10.0.0.5 -"},
		{Flags{Listen: "eth1"}, "10.1.0.5:7946 - 10.1.0.5 -"},
		{Flags{Advertise: "eth1:3000", Listen: "::"}, "10.1.0.5:3000 - 10.1.0.5 -"},
		{Flags{Advertise: "eth0:3000", Listen: "0.0.0.0:4000"}, "10.0.0.5:3000 10.0.0.5:4000 10.0.0.5 -"},
		{Flags{Advertise: public}, "203.0.113.7:7946 10.0.0.5:7946 203.0.113.7 10.0.0.5 1400"},
		{Flags{Advertise: public, Towards: "10.1.0.9"}, "203.0.113.7:7946 10.1.0.5:7946 203.0.113.7 10.1.0.5"},
		{Flags{Advertise: public + ":8000", Listen: "eth1:7946"}, "203.0.113.7:8000 10.1.0.5:7946 203.0.113.7 10.1.0.5"},
		{Flags{Advertise: public, DataPath: "eth1"}, "203.0.113.7:7946 10.0.0.5:7946 10.1.0.5 -"},
		{Flags{DataPath: public}, "10.0.0.5:7946 - 203.0.113.7 10.0.0.5"},
		{Flags{Listen: public}, "no interface of this host has the address 203.0.113.7"},
		{Flags{Listen: "nosuchlink"}, "--listen-addr nosuchlink is neither"},
		{Flags{Advertise: "0.0.0.0"}, "no interface of this host has the address 0.0.0.0"},
		{Flags{Advertise: "224.0.0.1"}, "no interface of this host has the address 224.0.0.1"},
		{Flags{Advertise: "2001:db8::7", Listen: "eth0"}, "different IP families"},
	} {
		o, err := c.Options()
		got := fmt.Sprint(o.Advertise, o.Bind, o.DataPath, o.DataPathBind, o.MTU)
		got = strings.NewReplacer("invalid AddrPort", "-", "invalid IP", "-").Replace(got)
		if err != nil {
			got = err.Error()
		}

		if !strings.Contains(got, c.want) {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}
