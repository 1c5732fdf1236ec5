package macvlan

import (
	"context"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/ipam"
	"github.com/minictl/minictl/netdriver/netdrivertest"
	"github.com/minictl/minictl/netdriver/parentlink"
)

// cable makes parent0, the host's end of a cable, and router on its other end with the gateway's address.
func cable(t *testing.T) {
	t.Helper()
	router := netdrivertest.NewSandbox(t, netdrivertest.Dir(t), "router")
	netdrivertest.MustRun(t, "", "ip link add parent0 type veth peer name eth0 netns "+router.Path)
	netdrivertest.MustRun(t, "", "ip link set parent0 up")
	netdrivertest.MustRun(t, router.Path, "ip addr add 192.0.2.1/24 dev eth0")
	netdrivertest.MustRun(t, router.Path, "ip link set eth0 up")
}

func testNetwork(options map[string]string) netdriver.Network {
	if options == nil {
		options = map[string]string{}
	}
	if _, given := options[parentlink.OptionParent]; !given {
		options[parentlink.OptionParent] = "parent0"
	}
	return netdriver.Network{
		ID: netdriver.NetworkID(strings.Repeat("a72ce58f3bd2", 6)[:64]), Name: "lan", Driver: netdriver.TypeMacvlan, Options: options,
		Subnets: []netdriver.Subnet{{Prefix: netip.MustParsePrefix("192.0.2.0/24"), Gateway: netip.MustParseAddr("192.0.2.1")}},
	}
}

func testEndpoint(last byte, iface string) netdriver.Endpoint {
	a := netip.AddrFrom4([4]byte{192, 0, 2, last})
	return netdriver.Endpoint{
		ID: netdriver.EndpointID(strings.Repeat(string("0123456789abcdef"[last&15])+"c", 32)), Interface: iface,
		Address: netip.PrefixFrom(a, 24), MAC: ipam.MAC(a), Gateway: netip.MustParseAddr("192.0.2.1"),
	}
}

func TestConformance(t *testing.T) {
	for _, mode := range []string{"bridge", "private", "vepa"} {
		t.Run(mode, func(t *testing.T) {
			netdrivertest.Suite(t, func(t *testing.T, dir string) netdrivertest.Subject {
				return netdrivertest.Subject{
					Golden: "macvlan", Kind: "macvlan", Prepare: cable,
					New: func(*testing.T) netdriver.Driver {
						return New(parentlink.Config{Log: netdrivertest.Quiet(), Sandboxes: filepath.Join(dir, "sandboxes")})
					},
					Network:   testNetwork(map[string]string{optionMode: mode, parentlink.OptionMTU: "1400"}),
					Endpoints: [2]netdriver.Endpoint{testEndpoint(2, "eth0"), testEndpoint(3, "eth1")},
				}
			})
		})
	}
}

// TestModes wants containers to reach the router on the wire, and each other as the mode says; one passthru endpoint
// there may be, and no second.
func TestModes(t *testing.T) {
	for _, c := range []struct {
		mode       string
		neighbours bool
	}{{"bridge", true}, {"private", false}, {"vepa", false}} {
		t.Run(c.mode, func(t *testing.T) {
			d, n, dir := lab(t, c.mode)
			a, b := netdrivertest.NewSandbox(t, dir, "a"), netdrivertest.NewSandbox(t, dir, "b")
			join(t, d, n, testEndpoint(2, "eth0"), a)
			join(t, d, n, testEndpoint(3, "eth0"), b)
			if !netdrivertest.Reaches(a.Path, netip.MustParseAddr("192.0.2.1"), true) {
				t.Error("the router is not reached")
			}
			if got := netdrivertest.Reaches(a.Path, netip.MustParseAddr("192.0.2.3"), c.neighbours); got != c.neighbours {
				t.Errorf("neighbours reach each other: %v", got)
			}
		})
	}

	t.Run("passthru", func(t *testing.T) {
		d, n, dir := lab(t, "passthru")
		before := netdrivertest.Listing(t, "")
		a, b := netdrivertest.NewSandbox(t, dir, "a"), netdrivertest.NewSandbox(t, dir, "b")
		join(t, d, n, testEndpoint(2, "eth0"), a)
		join(t, d, n, testEndpoint(2, "eth0"), a)
		if !netdrivertest.Reaches(a.Path, netip.MustParseAddr("192.0.2.1"), true) {
			t.Error("the router is not reached")
		}

		mac, err := d.FixedMAC(n)
		if err != nil || !strings.Contains(netdrivertest.MustRun(t, a.Path, "ip link show eth0"), "link/ether "+mac.String()) {
			t.Errorf("the endpoint's MAC is said to be %s (%v)", mac, err)
		}

		if mac, err := d.FixedMAC(testNetwork(map[string]string{optionMode: "vepa"})); err != nil || mac != nil {
			t.Errorf("an endpoint of vepa is said to have %s (%v)", mac, err)
		}
		if _, err := d.Join(context.Background(), n, testEndpoint(3, "eth0"), b); !errdefs.IsConflict(err) {
			t.Errorf("a second endpoint: %v", err)
		}
		if err := d.Leave(context.Background(), n, testEndpoint(2, "eth0")); err != nil {
			t.Fatal(err)
		}

		if got := netdrivertest.Listing(t, ""); got != before {
			t.Errorf("the host has\n%safter, before\n%s", got, before)
		}
	})
}

func lab(t *testing.T, mode string) (*Driver, netdriver.Network, string) {
	t.Helper()
	netdrivertest.NewNS(t)
	cable(t)
	dir := netdrivertest.Dir(t)
	return New(parentlink.Config{Log: netdrivertest.Quiet(), Sandboxes: dir}), testNetwork(map[string]string{optionMode: mode}), dir
}

func join(t *testing.T, d *Driver, n netdriver.Network, e netdriver.Endpoint, s netdriver.Sandbox) {
	t.Helper()
	if _, err := d.Join(context.Background(), n, e, s); err != nil {
		t.Fatal(err)
	}
}

func TestRefusals(t *testing.T) {
	d := New(parentlink.Config{Log: netdrivertest.Quiet()})
	err := d.Check(testNetwork(map[string]string{optionMode: "l2"}))
	if !errdefs.IsInvalidArgument(err) || !strings.Contains(err.Error(), `"l2" is not bridge, private, vepa or passthru`) {
		t.Error(err)
	}
}
