package firewall

import (
	"context"
	"fmt"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/minictl/minictl/netdriver/netdrivertest"
)

// The rules of other firewalls, as they write them, as far as forwarded packets meet them.
const (
	ufwRules = `table FAMILY filter {
	chain ufwSIX-user-forward { }
	chain ufwSIX-before-forward {
		ct state related,established counter accept
		counter jump ufwSIX-user-forward
	}
	chain FORWARD {
		type filter hook forward priority filter; policy drop;
		counter jump ufwSIX-before-forward
	}
}
`
	dockerRules = `table ip filter {
	chain DOCKER-USER { }
	chain DOCKER { iifname != "docker0" oifname "docker0" counter drop; }
	chain FORWARD {
		type filter hook forward priority filter; policy drop;
		counter jump DOCKER-USER
		oifname "docker0" counter jump DOCKER
		iifname "docker0" counter accept
	}
}
`
	adminRules = `table inet mine {
	set lans { type ifname; elements = { "eth7", "eth8" } }
	chain forward {
		type filter hook forward priority 0; policy accept;
		ct state vmap { established : accept, related : accept }
		iifname @lans accept
		reject with icmpx admin-prohibited
	}
}
`
	firewalldZones = `table inet firewalld {
	chain filter_FWD_trusted { accept; }
	chain filter_FWD_public { reject with icmpx admin-prohibited; }
	chain filter_FORWARD {
		type filter hook forward priority filter + 10; policy accept;
		ct state { established, related } accept
		ct status dnat accept
		iifname "lo" accept
		ct state invalid drop
		ZONE
		goto filter_FWD_public
	}
}
`
)

// firewalldInput is what firewalld 1.3 on Debian 12 makes of members' packets, with a port opened.
const firewalldInput = `table inet firewalld {
	chain filter_IN_public_allow {
		tcp dport 22 accept
		ip6 daddr fe80::/64 udp dport 546 accept
		udp dport 7946 accept
	}
	chain filter_IN_public {
		jump filter_IN_public_allow
		meta l4proto { icmp, ipv6-icmp } accept
		reject with icmpx admin-prohibited
	}
	chain filter_INPUT {
		type filter hook input priority filter + 10; policy accept;
		ct state { established, related } accept
		ct status dnat accept
		iifname "lo" accept
		ct state invalid drop
		goto filter_IN_public
	}
}
`

// TestBlockedTunnels names the chains that drop members' packets, and not those that may let them in.
func TestBlockedTunnels(t *testing.T) {
	admin := func(rules string) string {
		return "table inet mine { chain input { type filter hook input priority 0; policy drop; ct state established,related accept; iifname lo accept; iif lo accept;" + rules + "; }; }"
	}

	const ufw = `table ip filter {
	chain ufw-user-input { PORT }
	chain ufw-not-local {
		fib daddr type local counter return
		counter drop
	}
	chain INPUT {
		type filter hook input priority filter; policy drop;
		meta l4proto icmp icmp type echo-request counter accept
		udp sport 67 udp dport 68 counter accept
		counter jump ufw-not-local
		counter jump ufw-user-input
	}
}
`

	for name, c := range map[string]struct{ rules, want string }{
		"nothing":                   {"", ""},
		"an administrator":          {admin("tcp dport 22 accept"), "nft insert rule inet mine input udp dport 4789 accept"},
		"the port":                  {admin("udp dport { 4789, 7946 } accept"), ""},
		"other ports":               {admin("udp dport 53 accept; tcp dport 4789 accept"), "nft insert rule inet mine input udp dport 4789 accept"},
		"the members":               {admin("ip saddr 192.168.66.0/24 accept"), ""},
		"others":                    {admin("ip saddr 192.168.67.0/24 accept"), "nft insert rule inet mine input udp dport 4789 accept"},
		"new connections alone":     {admin("ct state new udp dport 4789 accept"), "nft insert rule inet mine input udp dport 4789 accept"},
		"what cannot be known here": {admin("ip saddr { 192.168.66.1-192.168.66.99 } accept"), ""},
		"firewalld":                 {firewalldInput, "firewall-cmd --permanent --add-port=4789/udp && firewall-cmd --reload"},
		"firewalld, cured":          {strings.Replace(firewalldInput, "7946", "4789", 1), ""},
		"ufw":                       {strings.Replace(ufw, "PORT", "tcp dport 22 counter accept;", 1), "ufw allow 4789/udp"},
		"ufw, cured":                {strings.Replace(ufw, "PORT", "udp dport 4789 counter accept;", 1), ""},
	} {
		t.Run(name, func(t *testing.T) {
			netdrivertest.NewNS(t)
			f := newFirewall(t)
			f.Hold()
			if err := f.SetMembers(t.Context(), 4789, addrs("192.168.66.11", "192.168.66.12")); err != nil {
				t.Fatal(err)
			}

			if out, err := netdrivertest.Run("", "nft", c.rules); err != nil {
				t.Fatalf("%v: %s", err, out)
			}

			blocks, err := f.Blocks(t.Context())
			got := ""
			if len(blocks) > 0 {
				got = blocks[0].Help()
			}
			if err != nil || got != c.want || len(blocks) > 1 {
				t.Errorf("%v, %v, want %q", blocks, err, c.want)
			}
		})
	}
}

// TestBlockedByIptables reads rules as ufw has iptables write them, in expressions that are not nftables' own.
func TestBlockedByIptables(t *testing.T) {
	netdrivertest.NewNS(t)
	f := newFirewall(t)
	f.Hold()
	if err := f.SetMembers(t.Context(), 4789, addrs("192.168.66.11", "192.168.66.12")); err != nil {
		t.Fatal(err)
	}

	for _, rule := range []string{
		"-P INPUT DROP", "-N ufw-not-local", "-N ufw-user-input",
		"-A INPUT -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT", "-A INPUT -m conntrack --ctstate INVALID -j DROP",
		"-A INPUT -p udp --sport 67 --dport 68 -j ACCEPT", "-A INPUT -j ufw-not-local", "-A INPUT -d 224.0.0.251 -p udp --dport 5353 -j ACCEPT", "-A INPUT -j ufw-user-input",
		"-A ufw-not-local -m addrtype --dst-type LOCAL -j RETURN", "-A ufw-not-local -j DROP",
	} {
		netdrivertest.MustRun(t, "", "iptables "+rule)
	}

	if blocks, err := f.Blocks(t.Context()); err != nil || len(blocks) != 1 || blocks[0].Help() != "ufw allow 4789/udp" {
		t.Errorf("%v, %v", blocks, err)
	}

	netdrivertest.MustRun(t, "", "iptables -A ufw-user-input -p udp --dport 4789 -j ACCEPT")
	if blocks, err := f.Blocks(t.Context()); err != nil || len(blocks) != 0 {
		t.Errorf("cured: %v, %v", blocks, err)
	}

	netdrivertest.MustRun(t, "", "iptables -F ufw-user-input")
	f.ExpectWireGuard(7947, addrs("192.168.66.11", "192.168.66.12"))
	if blocks, err := f.Blocks(t.Context()); err != nil || len(blocks) != 1 || blocks[0].Help() != "ufw allow 7947/udp" {
		t.Errorf("encrypted: %v, %v", blocks, err)
	}

	f.ExpectWireGuard(7947, nil)
	if blocks, err := f.Blocks(t.Context()); err != nil || len(blocks) != 0 {
		t.Errorf("a host that nobody dials: %v, %v", blocks, err)
	}
}

// TestBlocks names the foreign chains that drop our bridges' packets, of every family, and what to type, until that has been done.
func TestBlocks(t *testing.T) {
	six := strings.NewReplacer("FAMILY", "ip6", "SIX", "6").Replace(ufwRules)
	four := strings.NewReplacer("FAMILY", "ip", "SIX", "").Replace(ufwRules)
	const ufwHelp = "ufw route allow in on br-a && ufw route allow out on br-a"
	const trust = "firewall-cmd --permanent --zone=trusted --add-interface=br-a && firewall-cmd --reload"
	const accepts = " -i br-a -j ACCEPT && "
	for name, c := range map[string]struct {
		rules string
		want  []string // chains and what helps
		cure  string   // where what helps cannot be typed here
	}{
		"nothing":                    {},
		"a chain that lets all pass": {rules: "table ip filter { chain FORWARD { type filter hook forward priority 0; policy accept; }; }"},
		"a chain for the host":       {rules: "table inet mine { chain input { type filter hook input priority 0; policy drop; }; }"},
		"iptables": {rules: "table ip filter { chain FORWARD { type filter hook forward priority 0; policy drop; }; }",
			want: []string{"ip filter FORWARD: iptables -I FORWARD" + accepts + "iptables -I FORWARD -o br-a -j ACCEPT"}},
		"ip6tables": {rules: "table ip6 filter { chain FORWARD { type filter hook forward priority 0; policy drop; }; }",
			want: []string{"ip6 filter FORWARD: ip6tables -I FORWARD" + accepts + "ip6tables -I FORWARD -o br-a -j ACCEPT"}},
		"docker": {rules: dockerRules, want: []string{"ip filter FORWARD: iptables -I DOCKER-USER" + accepts + "iptables -I DOCKER-USER -o br-a -j ACCEPT"}},
		"ufw": {rules: four + six, want: []string{"ip filter FORWARD: " + ufwHelp},
			cure: "add rule ip filter ufw-user-forward iifname br-a accept; add rule ip filter ufw-user-forward oifname br-a accept;" +
				"add rule ip6 filter ufw6-user-forward iifname br-a accept; add rule ip6 filter ufw6-user-forward oifname br-a accept"},
		"ufw, cured for IPv4 alone": {rules: four + six + "add rule ip filter ufw-user-forward iifname br-* accept; add rule ip filter ufw-user-forward oifname br-* accept",
			want: []string{"ip6 filter FORWARD: " + ufwHelp}, cure: "flush ruleset"},
		"an administrator": {rules: adminRules, want: []string{"inet mine forward: nft insert rule inet mine forward iifname br-a accept && nft insert rule inet mine forward oifname br-a accept"}},
		"an administrator's set": {rules: adminRules + `add element inet mine lans { "br-a" }`,
			want: []string{"inet mine forward: nft insert rule inet mine forward iifname br-a accept && nft insert rule inet mine forward oifname br-a accept"}},
		"firewalld":           {rules: strings.Replace(firewalldZones, "ZONE", "", 1), want: []string{"inet firewalld filter_FORWARD: " + trust}, cure: "flush ruleset"},
		"firewalld, trusted":  {rules: strings.Replace(firewalldZones, "ZONE", `iifname "br-a" goto filter_FWD_trusted`, 1)},
		"firewalld, by a map": {rules: strings.Replace(firewalldZones, "ZONE", `iifname vmap { "br-a" : goto filter_FWD_trusted }`, 1)},
	} {
		t.Run(name, func(t *testing.T) {
			netdrivertest.NewNS(t)
			f := newFirewall(t)
			f.Hold() // no rules of ours are needed
			shut := Bridge{Interface: "int0", Subnets: prefixes("172.20.0.0/16"), Internal: true}
			for _, b := range []Bridge{{Interface: "br-a", Subnets: prefixes("172.18.0.0/16", "fd00::/64")}, shut} {
				if err := f.SetBridge(context.Background(), b); err != nil {
					t.Fatal(err)
				}
			}

			nft := func(rules string) {
				t.Helper()
				if out, err := netdrivertest.Run("", "nft", rules); err != nil {
					t.Fatalf("%v: %s", err, out)
				}
			}

			expect := func(want []string) []Block {
				t.Helper()
				blocks, err := f.Blocks(context.Background())
				if err != nil {
					t.Fatal(err)
				}
				var got []string
				for _, b := range blocks {
					got = append(got, b.Family+" "+b.Table+" "+b.Chain+": "+b.Help())
				}
				if !slices.Equal(got, want) {
					t.Fatalf("%q, want %q", got, want)
				}
				return blocks
			}

			nft(c.rules)
			for _, b := range expect(c.want) {
				if !strings.Contains(b.String(), b.Help()) {
					t.Errorf("%s", b)
				}
				if c.cure != "" {
					nft(c.cure)
				} else if out, err := exec.Command("sh", "-c", b.Help()).CombinedOutput(); err != nil {
					t.Fatalf("%s: %v: %s", b.Help(), err, out)
				}
			}
			expect(nil)
		})
	}
}

func TestUndo(t *testing.T) {
	const nft = `nft delete rule ip6 own through handle $(nft -a list chain ip6 own through | ` +
		`sed -n 's/.*%s "mini0" accept # handle //p' | head -n 1)`
	for owner, want := range map[string]string{
		"iptables":  "ip6tables -D through -i mini0 -j ACCEPT && ip6tables -D through -o mini0 -j ACCEPT",
		"docker":    "ip6tables -D DOCKER-USER -i mini0 -j ACCEPT && ip6tables -D DOCKER-USER -o mini0 -j ACCEPT",
		"ufw":       "ufw route delete allow in on mini0 && ufw route delete allow out on mini0",
		"firewalld": "firewall-cmd --permanent --zone=trusted --remove-interface=mini0 && firewall-cmd --reload",
		"nft":       fmt.Sprintf(nft, "iifname") + " && " + fmt.Sprintf(nft, "oifname"),
	} {
		block := Block{Family: "ip6", Table: "own", Chain: "through", Bridge: "mini0", Owner: owner}
		if got := block.Undo(); got != want {
			t.Errorf("%s: got %q, want %q", owner, got, want)
		}
	}
}

func TestHasUncheckedTraffic(t *testing.T) {
	netdrivertest.NewNS(t)
	f, ctx := newFirewall(t), t.Context()
	f.Hold() // no rules of ours are needed
	want := func(after string, isUnchecked bool, err error) {
		t.Helper()
		if err != nil || f.HasUncheckedTraffic() != isUnchecked {
			t.Errorf("after %s: %v, want %v: %v", after, !isUnchecked, isUnchecked, err)
		}
		if _, err := f.Blocks(ctx); err != nil {
			t.Fatal(err)
		}
	}

	want("a new bridge", true, f.SetBridge(ctx, Bridge{Interface: "br-a", Subnets: prefixes("172.18.0.0/16")}))
	port := Port{Proto: "tcp", HostPort: 80, Bridge: "br-a", Target: netip.MustParseAddrPort("172.18.0.2:80")}
	want("a container's port", false, f.SetPorts(ctx, "web", []Port{port}))
	want("new members", true, f.SetMembers(ctx, 4789, []netip.Addr{netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")}))
}
