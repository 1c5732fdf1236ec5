package firewall

import (
	"net"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/google/nftables"

	"github.com/minictl/minictl/netdriver/nl"
)

// newVisitedLab has c1's TCP and UDP port 80 published in both families: as 8080, and through the mesh as 9090.
func newVisitedLab(t *testing.T) *lab {
	l := newLab(t)
	l.addIPv6()
	l.sysctl("net/ipv4/conf/all/rp_filter", "1")
	l.serve("c1", "tcp", ":80")
	enter(t, l.path("c1"), func() error {
		c, err := net.ListenPacket("udp", ":80")
		if err == nil {
			t.Cleanup(func() { _ = c.Close() })
			go echoUDP(c, "c1")
		}
		return err
	})
	l.publishC1(false)
	return l
}

func (l *lab) publishC1(privateOnly bool) {
	var ports []Port
	mesh := meshSpec()
	mesh.Ports = nil
	for _, proto := range []string{"tcp", "udp"} {
		spread := MeshPort{Proto: proto, Port: 9090, PrivateOnly: privateOnly}
		for _, target := range []string{"172.18.0.2:80", "[fd00:a::2]:80"} {
			p := port(proto, "", 8080, target, "br-a")
			p.PrivateOnly = privateOnly
			ports = append(ports, p)
			spread.Targets = append(spread.Targets, Target{p.Target, 1})
		}
		mesh.Ports = append(mesh.Ports, spread)
	}
	l.ok(l.fw.SetPorts(l.t.Context(), "c1", ports))
	l.ok(l.fw.SetMesh(l.t.Context(), mesh))
}

// wantVisits visits the ports of newVisitedLab at an address of the host. An answer must have the visitor's address.
func (l *lab) wantVisits(t *testing.T, from, host, want string) {
	t.Helper()
	for _, network := range []string{"tcp", "udp"} {
		for _, port := range []string{"8080", "9090"} {
			l.expect(t, want, func() string { return l.ask(from, network, net.JoinHostPort(host, port)) })
		}
	}
}

func (l *lab) setInput(priority, rules string) {
	l.t.Helper()
	l.load("nft -f -", "table inet user\ndelete table inet user\ntable inet user {\nchain input {\ntype filter hook input priority "+priority+
		"\nmeta l4proto ipv6-icmp accept\n"+rules+"\n}\n}\n")
}

func TestVisitorsObeyTheHostsFirewall(t *testing.T) {
	const open4, open6, closed = "c1 saw 192.0.2.9", "c1 saw 2001:db8::2", "timeout"
	for name, c := range map[string]struct{ priority, rules, want4, want6 string }{
		"no rule":           {"0", "", open4, open6},
		"denial":            {"0", "drop", closed, closed},
		"late chain":        {"1000", "drop", closed, closed},
		"published port":    {"0", "th dport { 8080, 9090 } accept\ndrop", open4, open6},
		"container's port":  {"0", "th dport 80 accept\ndrop", closed, closed},
		"one source":        {"0", "ip saddr 192.0.2.9 accept\ndrop", open4, closed},
		"banned source":     {"0", "ip saddr 192.0.2.9 drop", closed, open6},
		"the interface":     {"0", "iifname pclient accept\ndrop", open4, open6},
		"another interface": {"0", "iifname wg0 accept\niifname lo accept\ndrop", closed, closed},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newVisitedLab(t)
			l.setInput(c.priority, c.rules)
			l.wantVisits(t, "client", "192.0.2.1", c.want4)
			l.wantVisits(t, "client", "2001:db8::1", c.want6)
			l.wantVisits(t, "g1", "192.0.2.1", "c1 saw 172.19.0.2") // a container is no visitor
		})
	}
}

func TestVisitorsObeyLegacyIptables(t *testing.T) {
	t.Parallel()
	l := newVisitedLab(t)
	l.load("iptables-legacy-restore -w", "*filter\n:INPUT DROP [0:0]\n:OUTPUT DROP [0:0]\n-A OUTPUT -o lo -j ACCEPT\nCOMMIT\n")
	l.wantVisits(t, "client", "192.0.2.1", "timeout")
	l.run("iptables-legacy -w -A INPUT -i pclient -j ACCEPT")
	l.wantVisits(t, "client", "192.0.2.1", "c1 saw 192.0.2.9")
}

// Rules that count connections, such as those of ufw limit, must meet each once. FORWARD must see the true interface. VPNs overwrite
// the marks of packets.
func TestOtherRulesSeeAVisitorAsUsual(t *testing.T) {
	t.Parallel()
	l := newVisitedLab(t)
	l.load("nft -f -", `table inet user {
		chain prerouting { type filter hook prerouting priority mangle; meta mark set 0; }
		chain input { type filter hook input priority 0; tcp dport 8080 counter; }
		chain forward { type filter hook forward priority 0; ct state new iifname pclient tcp dport 80 counter; }
	}`)

	enter(t, l.path("client"), func() error {
		c, err := net.DialTimeout("tcp", "192.0.2.1:8080", time.Minute)
		if err != nil {
			return err
		}
		return c.Close()
	})
	if rules := l.run("nft list table inet user"); strings.Count(rules, "counter packets 1 ") != 2 {
		t.Errorf("want one packet at each counter:\n%s", rules)
	}
}

func TestFirstDatagramMayBeLarge(t *testing.T) {
	t.Parallel()
	l := newVisitedLab(t)
	l.run("ip link set br-a mtu 1300")
	enter(t, l.path("client"), func() error { return nl.SetSysctl("net/ipv4/ip_no_pmtu_disc", "1") })

	for _, size := range []int{1400, 4000} { // too large for the bridge, and for the wire too
		l.expect(t, "c1 saw 192.0.2.9", func() string {
			answer := make([]byte, 64)
			var n int
			err := nl.Enter(l.path("client"), func() error {
				conn, err := net.Dial("udp", "192.0.2.1:8080")
				if err != nil {
					return err
				}
				defer conn.Close()
				_ = conn.SetDeadline(time.Now().Add(patience))
				if _, err := conn.Write(make([]byte, size)); err != nil {
					return err
				}
				n, err = conn.Read(answer)
				return err
			})
			return outcome(string(answer[:n]), err)
		})
	}
}

func TestVisitorsComeByAnyLink(t *testing.T) {
	t.Parallel()
	l := newVisitedLab(t)
	_ = nl.SetSysctl("net/bridge/bridge-nf-call-iptables", "1") // if the kernel has br_netfilter
	l.bridge("uplink", "198.51.100.1/24")
	l.endpoint("neighbour", "uplink", "198.51.100.9/24", "198.51.100.1")
	l.repair()
	l.wantVisits(t, "neighbour", "198.51.100.1", "c1 saw 198.51.100.9")

	l.run("ip link del pneighbour")
	l.run("ip link del uplink")
	l.repair()
	if filters := l.run("tc filter show dev lo egress"); strings.Count(filters, "mirred") != 1 {
		t.Errorf("want a filter for pclient alone:\n%s", filters)
	}
}

func TestReentryIsRepairedAndRemoved(t *testing.T) {
	t.Parallel()
	l := newVisitedLab(t)
	for _, damage := range []string{"nft delete table ip minictl", "nft flush table ip minictl", "tc qdisc del dev lo clsact", "nft flush ruleset"} {
		l.run(damage)
		if got := l.ask("client", "tcp", "192.0.2.1:8080"); strings.Contains(got, " saw ") {
			t.Errorf("after %s, the port is open", damage)
		}
		l.repair()
		l.wantVisits(t, "client", "192.0.2.1", "c1 saw 192.0.2.9")
	}
	if diff, err := l.fw.kernel.differs(plan(l.fw.spec)); diff != "" || err != nil {
		t.Errorf("the table that was just written: %s, %v", diff, err)
	}

	l.ok(newFirewall(t).Sync(t.Context())) // as daemon --cleanup does
	if left := listing(t) + l.run("tc qdisc show dev lo"); strings.Contains(left, "minictl") || strings.Contains(left, "clsact") {
		t.Errorf("left behind:\n%s", left)
	}
}

func TestPortIsRefusedIfItCannotPassTheFirewall(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	l.run("tc qdisc del dev lo clsact")
	l.run("tc qdisc add dev lo ingress")
	l.repair()
	l.ok(l.fw.SetPorts(t.Context(), "c1", []Port{port("tcp", "127.0.0.1", 8080, "172.18.0.2:80", "br-a")}))

	err := l.fw.SetPorts(t.Context(), "c1", []Port{port("tcp", "", 8080, "172.18.0.2:80", "br-a")})
	if err == nil || !strings.Contains(err.Error(), "ports-obey-firewall") {
		t.Errorf("got %v", err)
	}
}

func TestPortsMayBypassTheFirewall(t *testing.T) {
	t.Parallel()
	l := newVisitedLab(t)
	l.setInput("0", "drop")
	l.fw.ObeyHostFirewall(false)
	l.ok(l.fw.Sync(t.Context()))
	l.wantVisits(t, "client", "192.0.2.1", "c1 saw 192.0.2.9")
}

func TestPrivateOnly(t *testing.T) {
	for _, obey := range []bool{true, false} {
		t.Run(map[bool]string{true: "obeying", false: "bypassing"}[obey], func(t *testing.T) {
			t.Parallel()
			l := newVisitedLab(t)
			l.endpoint("vpn", "", "100.64.0.9/24", "100.64.0.1")
			l.fw.ObeyHostFirewall(obey)
			l.ok(l.fw.Sync(t.Context()))
			l.publishC1(true)

			l.wantVisits(t, "client", "192.0.2.1", "timeout")
			l.wantVisits(t, "client", "2001:db8::1", "timeout")
			l.wantVisits(t, "vpn", "100.64.0.1", "c1 saw 100.64.0.9")
			l.wantVisits(t, "host", "192.0.2.1", "c1 saw 192.0.2.1")

			// A stranger on the link may also address the host's private side.
			l.wantVisits(t, "client", "100.64.0.1", "timeout")
		})
	}
}

// The daemon relays IPv6 to a container that has only IPv4.
func TestPrivateOnlyCoversRelayedPorts(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	l.addIPv6()
	l.serve("host", "tcp", "[::]:8080")
	p := Port{Proto: "tcp", HostPort: 8080, Target: netip.MustParseAddrPort("172.18.0.2:80"), Bridge: "br-a"}
	for _, want := range []string{"host saw 2001:db8::2", "timeout"} {
		l.ok(l.fw.SetPorts(t.Context(), "c1", []Port{p}))
		l.expect(t, want, func() string { return l.ask("client", "tcp", "[2001:db8::1]:8080") })
		p.PrivateOnly = true
	}
}

func TestSplitLongRanges(t *testing.T) {
	ports := []protoPort{{6, 80}, {6, 81}, {6, 65535}, {17, 0}}
	for n := range uint16(longRange) {
		ports = append(ports, protoPort{17, 5000 + n})
	}

	singles, ranges := splitLongRanges(ports)
	want := []nftables.SetElement{{Key: protoPort{17, 5000}.key(), KeyEnd: protoPort{17, 5000 + longRange - 1}.key()}}
	if !reflect.DeepEqual(singles, singlePorts(ports[:4])) || !reflect.DeepEqual(ranges, want) {
		t.Errorf("got %v and %v", singles, ranges)
	}
}
