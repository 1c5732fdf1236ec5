package firewall

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/minictl/minictl/netdriver/netdrivertest"
)

// newServer moves the test to a host with an uplink, a private network and a bridge of containers.
func newServer(t *testing.T) *Firewall {
	t.Helper()
	netdrivertest.NewNS(t)
	netdrivertest.MustRun(t, "", "sysctl -w net.ipv6.conf.default.disable_ipv6=0")
	for _, command := range []string{
		"link add eth0 up type veth peer eth1", "link set eth1 up", "link add mini0 up type bridge",
		"addr add 203.0.113.1/24 dev eth0", "addr add 2001:db8::1/64 dev eth0 nodad", "addr add 10.1.0.1/24 dev eth1",
		"addr add 172.30.0.1/24 dev mini0", "route add default dev eth0", "-6 route add default dev eth0",
	} {
		netdrivertest.MustRun(t, "", "ip "+command)
	}
	return newFirewall(t)
}

func describeClosures(closures []Closure) string {
	var words []string
	for _, c := range closures {
		words = append(words, c.Owner, string(c.Extent))
		if c.ByName {
			words = append(words, "by name")
		}
	}
	return strings.Join(words, " ")
}

func wantClosures(t *testing.T, f *Firewall, port Published, rules, want string) {
	t.Helper()
	closures, err := f.Closures(t.Context(), []Published{port})
	if got := describeClosures(closures); got != want || err != nil {
		t.Errorf("%v after %s: %q, %v, want %q", port, rules, got, err, want)
	}
}

func loadRuleset(t *testing.T, rules string) {
	t.Helper()
	if out, err := netdrivertest.Run("", "nft", "flush ruleset; "+rules); err != nil {
		t.Fatalf("%s: %v: %s", rules, err, out)
	}
}

func TestClosuresByNftables(t *testing.T) {
	f := newServer(t)
	web := Published{Proto: "tcp", Number: 8080}
	const closed, restricted = "nft closed", "nft restricted"
	admin := func(rules string) string {
		return `table inet mine {
			set udp_range { type inet_proto . inet_service; flags interval; elements = { udp . 8000-8100 }; }
			set tcp_range { type inet_proto . inet_service; flags interval; elements = { tcp . 8000-8100 }; }
			chain input { type filter hook input priority 0; policy drop;
			ct state vmap { established : accept, invalid : drop }; iif lo accept; iifname mini0 accept; icmp type echo-request accept;` +
			rules + "; }; }"
	}

	for rules, want := range map[string]string{
		"tcp dport 22 accept":                                                closed,
		"udp dport 8080 accept":                                              closed,
		"ip saddr 10.1.0.0/24 tcp dport 22 accept":                           closed,
		"tcp dport 9000-9100 accept":                                         closed,
		"tcp dport { 22, 7000-8079, 8081-9000 } accept":                      closed,
		"meta l4proto . th dport { udp . 8080 } accept":                      closed,
		"ip protocol . th dport @udp_range accept":                           closed,
		"meta nfproto ipv6 accept":                                           closed,
		"tcp dport 8080 drop":                                                closed + " by name",
		"tcp dport 8080 accept":                                              "",
		"tcp dport 8000-8100 accept":                                         "",
		"tcp dport > 1023 accept":                                            "",
		"tcp dport { 22, 8000-8080 } accept":                                 "",
		"tcp dport { 7000-8079, 8080-8100 } accept":                          "",
		"tcp dport vmap { 8080 : accept }":                                   "",
		"meta l4proto . th dport { tcp . 8080 } accept":                      "",
		"meta nfproto ipv6 accept; ip protocol . th dport @tcp_range accept": "",
		"tcp flags & (syn | ack) == syn tcp dport 8080 accept":               "",
		"tcp dport 8080 limit rate 10/second accept":                         "",
		"ip saddr 198.51.100.7 drop; tcp dport 8080 accept":                  "",
		"ip saddr { 192.0.2.0/24, 1.2.3.4 } drop; accept":                    "",
		"ip saddr 198.51.100.7 tcp dport 8080 accept":                        restricted,
		"ip saddr { 198.51.100.7, 198.51.100.9 } accept":                     restricted,
		"ip saddr vmap { 198.51.100.7 : accept }":                            restricted,
		"iifname eth0 tcp dport 8080 accept":                                 restricted,
		"iif eth1 accept":                                                    restricted,
		"meta nfproto ipv4 accept":                                           restricted,
		"ip saddr != { 10.0.0.0/8, 1.2.3.4 } drop; accept":                   restricted,
		"ip saddr != 10.0.0.0/8 tcp dport 8080 reject; accept":               restricted + " by name",
		"ip saddr . tcp dport { 198.51.100.7 . 8080 } accept":                restricted,
		"iifname eth0 accept; ip saddr 10.1.0.0/24 accept":                   "",
		"ip daddr 224.0.0.0/4 accept; udp sport 53 accept; drop":             closed,
	} {
		loadRuleset(t, admin(rules))
		wantClosures(t, f, web, rules, want)
	}

	loadRuleset(t, admin("iifname eth1 accept; sctp dport 9 accept"))
	for port, want := range map[Published]string{
		{"tcp", netip.MustParseAddr("10.1.0.1"), 8080}:    "",
		{"tcp", netip.MustParseAddr("127.0.0.1"), 8080}:   "",
		{"tcp", netip.MustParseAddr("203.0.113.1"), 8080}: closed,
		{"tcp", netip.IPv6Unspecified(), 8080}:            closed,
		{"tcp", netip.IPv4Unspecified(), 8080}:            restricted,
		{Proto: "sctp", Number: 9}:                        "",
	} {
		wantClosures(t, f, port, "opening the private network", want)
	}

	loadRuleset(t, firewalldInput)
	wantClosures(t, f, web, "firewalld's start", "firewalld closed")
	wantClosures(t, f, Published{Proto: "udp", Number: 7946}, "firewalld's start", "")
}

// TestClosuresByUfw has the rules of ufw, as iptables writes them.
func TestClosuresOnOtherAddresses(t *testing.T) {
	f := newServer(t)
	for _, command := range []string{
		"link set mini0 alias minictl", "link add docker0 up type bridge", "addr add 172.17.0.1/16 dev docker0", "addr add 198.51.100.7/32 dev lo",
	} {
		netdrivertest.MustRun(t, "", "ip "+command)
	}

	const rules = "table inet mine { chain input { type filter hook input priority 0; policy drop; iif lo accept; }; }"
	loadRuleset(t, rules)
	for address, want := range map[string]string{"172.17.0.1": "nft closed", "198.51.100.7": "nft closed", "172.30.0.1": "", "127.0.0.1": ""} {
		wantClosures(t, f, Published{Proto: "tcp", Addr: netip.MustParseAddr(address), Number: 8080}, rules, want)
	}
}

func TestClosuresByUfw(t *testing.T) {
	f := newServer(t)
	for _, rule := range []string{
		"-P INPUT DROP", "-N ufw-not-local", "-N ufw-user-input", "-N ufw-after-input",
		"-A INPUT -i lo -j ACCEPT", "-A INPUT -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT",
		"-A INPUT -m conntrack --ctstate INVALID -j DROP", "-A INPUT -p icmp --icmp-type 8 -j ACCEPT", "-A INPUT -j ufw-not-local",
		"-A INPUT -j ufw-user-input", "-A INPUT -j ufw-after-input", "-A ufw-after-input -p tcp --dport 445 -j DROP",
		"-A ufw-not-local -m addrtype --dst-type LOCAL -j RETURN", "-A ufw-not-local -j DROP",
		"-A ufw-user-input -p tcp --syn --dport 1 -j ACCEPT", "-A ufw-user-input -p tcp -m multiport --dports 2:4 -j ACCEPT",
		"-A ufw-user-input -p tcp --dport 5 -s 198.51.100.7 -j ACCEPT", "-A ufw-user-input -p tcp --dport 6 -j DROP",
	} {
		netdrivertest.MustRun(t, "", "iptables "+rule)
	}

	for port, want := range map[uint16]string{1: "", 3: "", 5: "ufw restricted", 6: "ufw closed by name", 7: "ufw closed", 445: "ufw closed"} {
		wantClosures(t, f, Published{Proto: "tcp", Number: port}, "ufw's start", want)
	}
}

func TestForwards(t *testing.T) {
	f := newServer(t)
	for rules, want := range map[string]bool{
		"icmp type echo-request accept; ct state established accept; iifname mini0 accept": false,
		"oifname mini0 accept":  true,
		"ct status dnat accept": true,
		"tcp dport 80 accept":   true,
	} {
		loadRuleset(t, "table inet mine { chain forward { type filter hook forward priority 0; policy drop; "+rules+"; }; }")
		if got, err := f.Forwards(t.Context(), "tcp"); got != want || err != nil {
			t.Errorf("%s: %v, %v", rules, got, err)
		}
	}
}

func TestLegacyClosures(t *testing.T) {
	const accept = "-A %s -p tcp -m tcp --dport 8080 -j ACCEPT\n"
	for listing, want := range map[string]string{
		"-P INPUT ACCEPT\n": "",
		"-P INPUT DROP\n":   "iptables unknown",
		"-P INPUT ACCEPT\n-A INPUT -j REJECT --reject-with icmp-host-prohibited\n":           "iptables unknown",
		"-P INPUT ACCEPT\n-A INPUT ! -s 10.0.0.0/8 -p tcp -m tcp --dport 8080 -j DROP\n":     "iptables unknown by name",
		"-P INPUT DROP\n-A INPUT -j ufw-before-input\n-A ufw-before-input -i lo -j ACCEPT\n": "ufw unknown",
		"-P INPUT DROP\n-A INPUT -j mine\n" + fmt.Sprintf(accept, "mine"):                    "",
		"-P INPUT DROP\n" + fmt.Sprintf(accept, "DOCKER"):                                    "iptables unknown",
	} {
		closures := parseLegacy(listing).closures("ip", []Published{{Proto: "tcp", Number: 8080}}, [2]string{"eth0"})
		if got := describeClosures(closures); got != want {
			t.Errorf("%s: %q, want %q", listing, got, want)
		}
	}
}
