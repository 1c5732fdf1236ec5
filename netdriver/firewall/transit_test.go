package firewall

import (
	"slices"
	"strings"
	"testing"

	"github.com/minictl/minictl/netdriver/netdrivertest"
	"github.com/minictl/minictl/netdriver/nl"
)

// fakeRecord holds the keys that were turned on.
type fakeRecord map[string]bool

func (r fakeRecord) AddForwarding(key string) error                { r[key] = true; return nil }
func (r fakeRecord) IsForwardingOnlyOurs(key string) (bool, error) { return r[key], nil }

// addMachine connects another machine to a network card of the host. The prefixes lack their last part.
func (l *lab) addMachine(name, card, ipv4, ipv6 string) {
	sandbox := netdrivertest.NewSandbox(l.t, l.dir, name)
	l.run("ip link add " + card + " type veth peer name eth0 netns " + sandbox.Path)
	l.sysctl("net/ipv6/conf/"+card+"/disable_ipv6", "0")
	l.sysctl("net/ipv6/conf/"+card+"/accept_dad", "0")
	enter(l.t, sandbox.Path, func() error { return nl.SetSysctl("net/ipv6/conf/eth0/disable_ipv6", "0") })
	l.run("ip link set " + card + " up")
	l.run("ip addr add " + ipv4 + "1/24 dev " + card)
	l.run("ip addr add " + ipv6 + "1/64 nodad dev " + card)
	for _, command := range []string{
		"ip link set eth0 up", "ip addr add " + ipv4 + "2/24 dev eth0", "ip addr add " + ipv6 + "2/64 nodad dev eth0",
		"ip route add default via " + ipv4 + "1", "ip -6 route add default via " + ipv6 + "1",
	} {
		netdrivertest.MustRun(l.t, sandbox.Path, command)
	}
}

func TestTransit(t *testing.T) {
	l, record, ctx := newLab(t), fakeRecord{}, t.Context()
	l.addMachine("neighbour", "eth0", "198.51.100.", "2001:db8:1::")
	l.addMachine("private", "eth1", "10.1.0.", "fd00:1::")
	l.repair() // as the daemon does when a link appears
	const private4, private6 = "10.1.0.2:80", "[fd00:1::2]:80"
	l.serve("private", "tcp", private4)
	l.serve("private", "tcp", private6)
	l.serve("c1", "tcp", "172.18.0.2:80")
	l.ok(l.fw.SetPorts(ctx, "c1", []Port{port("tcp", "", 8080, "172.18.0.2:80", "br-a")}))
	want := func(answer, from, addr string) {
		t.Helper()
		l.expect(t, answer, func() string { return l.ask(from, "tcp", addr) })
	}

	// The host forwards IPv6 already, and IPv4 only for us.
	l.sysctl(nl.Forwarding, "0")
	l.sysctl(nl.Forwarding6, "1")
	l.fw.SetForwardingRecord(record)
	l.ok(l.fw.EnableForwarding(ctx, false))
	l.ok(l.fw.EnableForwarding(ctx, true))
	want("private saw 2001:db8:1::2", "neighbour", private6)
	want("private saw 10.1.0.1", "c1", private4)
	want("c1 saw 198.51.100.2", "neighbour", "198.51.100.1:8080")
	want("timeout", "neighbour", private4)

	l.sysctl(nl.Forwarding6, "0")
	l.ok(l.fw.EnableForwarding(ctx, true))
	want("timeout", "neighbour", private6)
	if got, err := l.fw.DroppedTransit(); !slices.Equal(got, []Transit{{"eth0", "eth1", false}, {"eth0", "eth1", true}}) {
		t.Errorf("dropped: %v, %v", got, err)
	}
	if diff, err := l.fw.Repair(ctx); diff != "" || err != nil {
		t.Errorf("the rules were not recognised: %s, %v", diff, err)
	}

	// Other programs' guests, of which the firewall has not been told: one on a bridge, and one on a routed veth.
	l.bridge("docker0", "172.17.0.1/16")
	l.endpoint("other", "docker0", "172.17.0.2/16", "172.17.0.1")
	l.serve("other", "tcp", "172.17.0.2:80")
	want("private saw 172.17.0.2", "other", private4)
	want("other saw 10.1.0.2", "private", "172.17.0.2:80")
	want("private saw 192.0.2.9", "client", private4)

	// The administrator's own port forwarding.
	l.run("nft add table ip own")
	l.run("nft add chain ip own ports { type nat hook prerouting priority dstnat ; }")
	l.run("nft add rule ip own ports tcp dport 81 dnat to " + private4)
	want("private saw 198.51.100.2", "neighbour", "198.51.100.1:81")

	// Forwarding stays on after the last bridge has gone.
	for _, b := range []Bridge{bridgeA, bridgeGW, bridgeInt} {
		l.ok(l.fw.RemoveBridge(ctx, b.Interface))
	}
	want("timeout", "neighbour", private4)

	clear(record)
	l.ok(l.fw.UpdateTransit(ctx))
	want("private saw 198.51.100.2", "neighbour", private4)
	if got, err := l.fw.DroppedTransit(); got != nil || err != nil {
		t.Errorf("dropped without rules: %v, %v", got, err)
	}
}

// A host whose network card is in a bridge switches its virtual machines' frames, but routes nothing for that link's neighbours.
func TestTransitFromBridgedCard(t *testing.T) {
	l := newLab(t)
	l.addMachine("private", "eth1", "10.1.0.", "fd00:1::")
	l.bridge("br0", "198.51.100.1/24")
	l.endpoint("neighbour", "br0", "198.51.100.2/24", "198.51.100.1")
	l.endpoint("vm", "br0", "198.51.100.3/24", "198.51.100.1")
	for _, command := range []string{"pneighbour down", "pneighbour name eth0", "eth0 up"} {
		l.run("ip link set " + command)
	}
	l.serve("private", "tcp", "10.1.0.2:80")
	l.serve("vm", "tcp", "198.51.100.3:80")
	l.expect(t, "private saw 198.51.100.2", func() string { return l.ask("neighbour", "tcp", "10.1.0.2:80") })

	_ = nl.SetSysctl("net/bridge/bridge-nf-call-iptables", "1") // the kernel may lack br_netfilter
	l.fw.SetForwardingRecord(fakeRecord{nl.Forwarding: true})
	l.ok(l.fw.UpdateTransit(t.Context()))
	l.expect(t, "vm saw 198.51.100.2", func() string { return l.ask("neighbour", "tcp", "198.51.100.3:80") })
	l.expect(t, "timeout", func() string { return l.ask("neighbour", "tcp", "10.1.0.2:80") })
}

func TestTransitIsDroppedWhileDaemonStarts(t *testing.T) {
	netdrivertest.NewNS(t)
	netdrivertest.MustRun(t, "", "busybox sysctl -w net.ipv4.ip_forward=0 net.ipv6.conf.all.forwarding=0")
	f := newFirewall(t)
	f.SetForwardingRecord(fakeRecord{})
	f.Hold()
	for _, family := range []string{"ipv4", "ipv6"} {
		if err := f.EnableForwarding(t.Context(), family == "ipv6"); err != nil {
			t.Fatal(err)
		}
		if got := listing(t); !strings.Contains(got, family+" jump transit") {
			t.Errorf("%s is forwarded with these rules:\n%s", family, got)
		}
	}
}

func TestExternalLinks(t *testing.T) {
	links := []nl.Link{
		{Index: 1, Name: "enp1s0", Kind: "device"},
		{Index: 2, Name: "bond0", Kind: "bond", Master: 3}, {Index: 3, Name: "vmbr0", Kind: "bridge"},
		{Index: 4, Name: "vnet0", Kind: "tuntap", Master: 5}, {Index: 5, Name: "virbr0", Kind: "bridge"},
		{Index: 6, Name: "veth12", Kind: "veth", Master: 7}, {Index: 7, Name: "docker0", Kind: "bridge"},
		{Index: 8, Name: "cali12", Kind: "veth"}, {Index: 9, Name: "eth1", Kind: "veth"}, {Index: 10, Name: "host0", Kind: "veth"},
	}
	if got := externalLinks(links, []string{"host0", "enp1s0"}); !slices.Equal(got, []string{"eth1", "host0", "vmbr0"}) {
		t.Error(got)
	}
}
