package ipvlan

import (
	"context"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/netdrivertest"
	"github.com/minictl/minictl/netdriver/parentlink"
)

// router is where the machine on the other end of the cable is.
var router = netip.MustParseAddr("192.0.2.1")

// cable makes parent0, the host's end of a cable, and a machine on its other end that routes for the containers. Nobody answers it for
// containers of layer 3: it has their subnet by way of the host, 192.0.2.9.
func cable(t *testing.T) {
	t.Helper()
	box := netdrivertest.NewSandbox(t, netdrivertest.Dir(t), "router")
	netdrivertest.MustRun(t, "", "ip link add parent0 type veth peer name eth0 netns "+box.Path)
	netdrivertest.MustRun(t, "", "ip link set parent0 up")
	netdrivertest.MustRun(t, box.Path, "ip addr add 192.0.2.1/24 dev eth0")
	netdrivertest.MustRun(t, box.Path, "ip link set eth0 up")
	netdrivertest.MustRun(t, box.Path, "ip route add 198.51.100.0/24 via 192.0.2.9")
}

func testNetwork(options map[string]string) netdriver.Network {
	options[parentlink.OptionParent] = "parent0"
	return netdriver.Network{
		ID: netdriver.NetworkID(strings.Repeat("a72ce58f3bd2", 6)[:64]), Name: "lan", Driver: netdriver.TypeIPvlan, Options: options,
		Subnets: []netdriver.Subnet{{Prefix: netip.MustParsePrefix("192.0.2.0/24"), Gateway: router}},
	}
}

func testEndpoint(address, iface string) netdriver.Endpoint {
	a := netip.MustParseAddr(address)
	return netdriver.Endpoint{
		ID: netdriver.EndpointID(strings.Repeat(string("0123456789abcdef"[a.As4()[3]&15])+"c", 32)), Interface: iface,
		Address: netip.PrefixFrom(a, 24), Gateway: router,
	}
}

// lacking reports whether this kernel has no ipvlan, and wants the driver to say so before a container is made.
func lacking(t *testing.T) bool {
	t.Helper()
	netdrivertest.NewNS(t)
	cable(t)
	_, missing := netdrivertest.Run("", "ip", "link", "add", "link", "parent0", "name", "probe", "type", "ipvlan")
	if missing == nil {
		return false
	}

	before := netdrivertest.Listing(t, "")
	err := New(parentlink.Config{Log: netdrivertest.Quiet()}).Ensure(t.Context(), testNetwork(map[string]string{}))
	if !errdefs.IsNotImplemented(err) || !strings.Contains(err.Error(), "kernel lacks ipvlan (modprobe ipvlan)") {
		t.Errorf("a kernel without ipvlan: %v", err)
	}

	if got := netdrivertest.Listing(t, ""); got != before {
		t.Errorf("the host has\n%safter, before\n%s", got, before)
	}
	return true
}

func TestConformance(t *testing.T) {
	none := false
	t.Run("kernel", func(t *testing.T) { none = lacking(t) })
	if none {
		return
	}

	netdrivertest.Suite(t, func(_ *testing.T, dir string) netdrivertest.Subject {
		return netdrivertest.Subject{
			Golden: "ipvlan", Kind: "ipvlan", Prepare: cable,
			New: func(*testing.T) netdriver.Driver {
				return New(parentlink.Config{Log: netdrivertest.Quiet(), Sandboxes: filepath.Join(dir, "sandboxes")})
			},
			Network:   testNetwork(map[string]string{parentlink.OptionMTU: "1400"}),
			Endpoints: [2]netdriver.Endpoint{testEndpoint("192.0.2.2", "eth0"), testEndpoint("192.0.2.3", "eth1")},
		}
	})
}

// TestModes wants containers to reach the machine on the wire, and each other as mode and flag say.
func TestModes(t *testing.T) {
	none := false
	t.Run("kernel", func(t *testing.T) { none = lacking(t) })
	if none {
		return
	}

	for _, c := range []struct {
		mode, flag, subnet string
		neighbours         bool
	}{
		{"l2", "bridge", "192.0.2.", true}, {"l2", "private", "192.0.2.", false}, {"l2", "vepa", "192.0.2.", false},
		{"l3", "bridge", "198.51.100.", true}, {"l3s", "bridge", "198.51.100.", true}, {"l3", "private", "198.51.100.", false},
	} {
		t.Run(c.mode+" "+c.flag, func(t *testing.T) {
			netdrivertest.NewNS(t)
			cable(t)
			netdrivertest.MustRun(t, "", "ip addr add 192.0.2.9/24 dev parent0")
			dir := netdrivertest.Dir(t)
			d, n := New(parentlink.Config{Log: netdrivertest.Quiet(), Sandboxes: dir}), testNetwork(map[string]string{optionMode: c.mode, optionFlag: c.flag})
			a, b := netdrivertest.NewSandbox(t, dir, "a"), netdrivertest.NewSandbox(t, dir, "b")
			for i, s := range []netdriver.Sandbox{a, b} {
				if _, err := d.Join(context.Background(), n, testEndpoint(c.subnet+string("23"[i]), "eth0"), s); err != nil {
					t.Fatal(err)
				}
			}

			if !netdrivertest.Reaches(a.Path, router, true) {
				t.Error("the machine on the wire is not reached")
			}
			if got := netdrivertest.Reaches(a.Path, netip.MustParseAddr(c.subnet+"3"), c.neighbours); got != c.neighbours {
				t.Errorf("neighbours reach each other: %v", got)
			}
		})
	}
}

func TestRoutedByHost(t *testing.T) {
	e := routedByHost(netdriver.Endpoint{Gateway: router, Gateway6: netip.MustParseAddr("fd00::1"), Routes: []netdriver.Route{{To: netip.MustParsePrefix("10.0.0.0/8")}}})
	if len(e.Gateways()) != 0 || len(e.Routes) != 3 || e.Routes[1].To.String() != "0.0.0.0/0" || e.Routes[2].To.String() != "::/0" || e.Routes[2].Via.IsValid() {
		t.Errorf("%+v", e)
	}
}

func TestRefusals(t *testing.T) {
	d := New(parentlink.Config{Log: netdrivertest.Quiet()})
	for text, options := range map[string]map[string]string{
		"requested ipvlan mode 'l4' is not valid, 'l2' mode is the ipvlan driver default":      {optionMode: "l4"},
		"requested ipvlan flag 'passthru' is not valid, 'bridge' is the ipvlan driver default": {optionFlag: "passthru"},
	} {
		if err := d.Check(testNetwork(options)); !errdefs.IsInvalidArgument(err) || !strings.Contains(err.Error(), text) {
			t.Errorf("%v: %v", options, err)
		}
	}

	l2, l3 := testNetwork(map[string]string{}), testNetwork(map[string]string{optionMode: "l3"})
	if err := d.CheckBeside(l3, []netdriver.Network{l2}); !errdefs.IsPermissionDenied(err) || !strings.Contains(err.Error(), "network lan is already using parent interface parent0") {
		t.Errorf("two modes on one parent: %v", err)
	}

	if err := d.CheckBeside(l2, []netdriver.Network{testNetwork(map[string]string{optionMode: "l2"})}); err != nil {
		t.Errorf("one mode on one parent: %v", err)
	}
}
