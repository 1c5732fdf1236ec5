package parentlink

import (
	"net"
	"strconv"
	"strings"
	"testing"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/netdrivertest"
	"github.com/minictl/minictl/netdriver/nl"
)

// newDriver is a driver of macvlan's kind, in a fresh namespace with an interface parent0.
func newDriver(t *testing.T) *Driver {
	t.Helper()
	netdrivertest.NewNS(t)
	netdrivertest.MustRun(t, "", "ip link add parent0 type veth peer name other0")
	parse := func(netdriver.Network) (DeviceSpec, error) {
		return DeviceSpec{Add: func(c *nl.Conn, name string, parent int, mac net.HardwareAddr, ns string) error {
			return c.AddMacvlan(name, parent, nl.MacvlanBridge, mac, ns)
		}}, nil
	}
	return New(Kind{Type: "macvlan", Dummy: "dm-", Parse: parse}, Config{Log: netdrivertest.Quiet(), Sandboxes: netdrivertest.Dir(t)})
}

func network(id, parent string) netdriver.Network {
	return netdriver.Network{ID: netdriver.NetworkID(strings.Repeat(id, 64)), Name: id, Options: map[string]string{OptionParent: parent}}
}

// TestMadeParents makes a VLAN and a dummy, which go with the last network that uses them, or says what this kernel lacks.
func TestMadeParents(t *testing.T) {
	for _, c := range []struct{ parent, made, kind, probe, lacks string }{
		{"parent0.10", "parent0.10", "vlan", "link parent0 name probe type vlan id 9", "lacks VLANs (modprobe 8021q)"},
		{"", "dm-aaaaaaaaaaaa", "dummy", "name probe type dummy", "lacks dummy interfaces (modprobe dummy)"},
	} {
		t.Run(c.kind, func(t *testing.T) {
			d := newDriver(t)
			_, missing := netdrivertest.Run("", strings.Fields("ip link add "+c.probe)...)
			if missing == nil {
				netdrivertest.MustRun(t, "", "ip link del probe")
			}

			a, b := network("a", c.parent), network("b", c.parent)
			if c.kind == "vlan" && missing == nil {
				if err := d.Ensure(t.Context(), a); !errdefs.IsConflict(err) || !strings.Contains(err.Error(), "ip link set parent0 up") {
					t.Errorf("on an interface that is down: %v", err)
				}
				if err := d.Remove(t.Context(), a); err != nil {
					t.Fatal(err)
				}
			}

			netdrivertest.MustRun(t, "", "ip link set parent0 up")
			before := netdrivertest.Listing(t, "")
			there := func() bool { return strings.Contains(netdrivertest.Listing(t, ""), "link "+c.made+" "+c.kind) }

			err := d.Ensure(t.Context(), a)
			if missing != nil {
				if !errdefs.IsNotImplemented(err) || !strings.Contains(err.Error(), c.lacks) {
					t.Errorf("a kernel without: %v", err)
				}
			} else if err != nil || !there() {
				t.Errorf("%v, the host has\n%s", err, netdrivertest.Listing(t, ""))
			} else if err := d.Ensure(t.Context(), b); err != nil {
				t.Fatal(err)
			}

			if c.kind == "vlan" && missing == nil {
				group := strconv.Itoa(nl.OwnGroup) // by which network managers leave it alone
				if out := netdrivertest.MustRun(t, "", "ip link show group "+group); !strings.Contains(out, c.made) {
					t.Errorf("group %s has %q", group, out)
				}
			}

			if err := d.Remove(t.Context(), a); err != nil {
				t.Fatal(err)
			}
			if c.parent != "" && missing == nil && !there() {
				t.Error("the parent went with the first of its networks")
			}
			if err := d.Remove(t.Context(), b); err != nil {
				t.Fatal(err)
			}
			if got := netdrivertest.Listing(t, ""); got != before {
				t.Errorf("the host has\n%safter, before\n%s", got, before)
			}
		})
	}
}

// TestUsersOfParents: a parent that was made goes with the last network that uses it, one of the user's own never. A veth stands for
// the VLAN, which kernels without 8021q cannot make.
func TestUsersOfParents(t *testing.T) {
	d := newDriver(t)
	netdrivertest.MustRun(t, "", "ip link add lan.7 type veth peer name p-lan.7")
	mark(t, "lan.7", aliasPrefix+network("a", "lan.7").ID.Short())
	a, b, own := network("a", "lan.7"), network("b", "lan.7"), network("c", "parent0")
	has := func(name string) bool { _, err := netdrivertest.Here(t).Link(name); return err == nil }

	for _, n := range []netdriver.Network{a, b, b, own} {
		if err := d.Ensure(t.Context(), n); err != nil {
			t.Fatal(err)
		}
	}

	for i, n := range []netdriver.Network{own, a, a, b} {
		if err := d.Remove(t.Context(), n); err != nil {
			t.Fatal(err)
		}
		if want := i < 3; has("lan.7") != want || !has("parent0") {
			t.Errorf("after %d removals: lan.7 %v, want %v; parent0 %v", i+1, has("lan.7"), want, has("parent0"))
		}
	}
}

func TestRefusals(t *testing.T) {
	d := newDriver(t)
	for _, c := range []struct {
		options map[string]string
		text    string
	}{
		{map[string]string{OptionParent: "nosuch"}, `no interface "nosuch"`},
		{map[string]string{OptionParent: "nosuch.10"}, `no interface "nosuch.10"`},
		{map[string]string{OptionParent: "a/b"}, `"a/b"`},
		{map[string]string{OptionParent: "lo"}, `loopback interface is not a valid macvlan parent link`},
		{map[string]string{OptionParent: "parent0", OptionMTU: "x"}, `"x" is not an MTU`},
	} {
		n := netdriver.Network{ID: "1", Options: c.options}
		err := d.Check(n)
		if err == nil {
			err = d.Ensure(t.Context(), n)
		}
		if !errdefs.IsInvalidArgument(err) || !strings.Contains(err.Error(), c.text) {
			t.Errorf("%v: %v", c.options, err)
		}
	}
}

// TestPrune checks that the parents of unknown networks are removed.
func TestPrune(t *testing.T) {
	d := newDriver(t)
	for name, remark := range map[string]string{"gone.7": alias([]string{"gone"}), "kept.7": alias([]string{"gone", "kept"}), "users.7": "mine"} {
		netdrivertest.MustRun(t, "", "ip link add "+name+" type veth peer name p-"+name)
		mark(t, name, remark)
	}

	netdrivertest.MustRun(t, "", "ip link add br-1 type bridge")
	mark(t, "br-1", alias([]string{"bridged"})) // another driver's
	if err := d.Prune(t.Context(), []netdriver.NetworkID{"kept"}); err != nil {
		t.Fatal(err)
	}

	for name, want := range map[string]string{"gone.7": "", "kept.7": alias([]string{"kept"}), "users.7": "mine", "br-1": alias([]string{"bridged"})} {
		if l, _ := netdrivertest.Here(t).Link(name); l.Alias != want {
			t.Errorf("%s: %q, want %q", name, l.Alias, want)
		}
	}
}

func mark(t *testing.T, name, remark string) {
	t.Helper()
	c := netdrivertest.Here(t)
	l, err := c.Link(name)
	if err == nil {
		err = c.SetAlias(l.Index, remark)
	}
	if err != nil {
		t.Fatal(err)
	}
}
