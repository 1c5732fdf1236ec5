package firewall

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/minictl/minictl/netdriver/netdrivertest"
	"github.com/minictl/minictl/netdriver/nl"
)

// rejectingRules end as those of Oracle's images do. The administrator has closed port 81, and has appended a rule in vain.
const rejectingRules = `*filter
-A INPUT -m state --state RELATED,ESTABLISHED -j ACCEPT
-A INPUT -i lo -j ACCEPT
-A INPUT -p tcp -m state --state NEW -m tcp --dport 22 -j ACCEPT
-A INPUT -p tcp --dport 81 -j DROP
-A INPUT -j REJECT --reject-with icmp-host-prohibited
-A INPUT -p tcp --dport 82 -j ACCEPT
-A FORWARD -j REJECT --reject-with icmp-host-prohibited
COMMIT
`

const subchainRules = `*filter
:FORWARD DROP [0:0]
:REST - [0:0]
:FLOOD - [0:0]
-A INPUT -p tcp -j FLOOD
-A FLOOD -m length --length 0:1400 -j RETURN
-A FLOOD -j DROP
-A INPUT -m conntrack --ctstate INVALID -j DROP
-A INPUT -p tcp --dport 22 -j ACCEPT
-A INPUT -i pclient -m comment --comment "all the rest" -j REST
-A REST -s 198.51.100.0/24 -j ACCEPT
-A REST -s 192.0.2.9 -p tcp --dport 81 -j DROP
-A REST -j DROP
COMMIT
`

const nftablesConf = `flush ruleset
table inet filter {
	chain input {
		type filter hook input priority 0; policy drop;
		ct state vmap { established : accept, related : accept, invalid : drop }
		tcp dport 22 accept
		tcp dport 81 drop
		pkttype host limit rate 5000/second counter reject with icmpx type admin-prohibited
		counter
	}
	chain undecodable { meta l4proto tcp ct original proto-dst 5432 drop; }
	chain forward { type filter hook forward priority 0; policy drop; }
}
`

var testPorts = []HostPort{{"tcp", 80}, {"tcp", 81}, {"udp", 7946}}

// load feeds a file of rules to a command.
func (l *lab) load(command, rules string) {
	l.t.Helper()
	if out, err := netdrivertest.Run("", "sh", "-c", `printf %s "$0" | `+command, rules); err != nil {
		l.t.Fatalf("%s: %v: %s", command, err, out)
	}
}

func (l *lab) repair() {
	l.t.Helper()
	_, err := l.fw.Repair(l.t.Context())
	l.ok(err)
}

func TestOpenHostFirewall(t *testing.T) {
	for name, c := range map[string]struct{ load, rules, list, save string }{
		"nftables":         {"nft -f -", nftablesConf, "nft -s list table inet filter", ""},
		"iptables-nft":     {"iptables-nft-restore", rejectingRules, "iptables-nft -S", "iptables-nft-save"},
		"iptables-legacy":  {"iptables-legacy-restore -w", rejectingRules, "iptables-legacy -w -S", "iptables-legacy-save"},
		"nft, subchain":    {"iptables-nft-restore", subchainRules, "iptables-nft -S", ""},
		"legacy, subchain": {"iptables-legacy-restore -w", subchainRules, "iptables-legacy -w -S", ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newLab(t)
			l.run("ip route add default via 192.0.2.9")
			for _, port := range []string{":22", ":80", ":81", ":82"} {
				l.serve("host", "tcp", port)
			}
			l.serve("host", "udp", ":7946")
			l.serve("c1", "tcp", ":80")
			l.serve("client", "tcp", ":80")
			l.ok(l.fw.SetPorts(t.Context(), "c1", []Port{
				port("tcp", "", 8080, "172.18.0.2:80", "br-a"), port("tcp", "", 8081, "172.18.0.2:80", "br-a"),
			}))

			closed := func(to string) {
				t.Helper()
				if got := l.ask("client", "tcp", to); strings.Contains(got, " saw ") {
					t.Errorf("%s is open: %s", to, got)
				}
			}

			l.load(c.load, c.rules)
			original := l.run(c.list)
			l.repair()
			closed("192.0.2.1:80") // nobody has asked

			l.fw.OpenHostFirewall(append(testPorts, HostPort{"tcp", 8080}))
			l.repair()
			l.expect(t, "host saw 192.0.2.9", func() string { return l.ask("client", "tcp", "192.0.2.1:22") })
			l.expect(t, "host saw 192.0.2.9", func() string { return l.ask("client", "tcp", "192.0.2.1:80") })
			l.expect(t, "host saw 192.0.2.9", func() string { return l.ask("client", "udp", "192.0.2.1:7946") })
			l.expect(t, "c1 saw 192.0.2.9", func() string { return l.ask("client", "tcp", "192.0.2.1:8080") })
			l.expect(t, "client saw 192.0.2.1", func() string { return l.ask("c1", "tcp", "192.0.2.9:80") })
			for _, to := range []string{"192.0.2.1:81", "192.0.2.1:82", "192.0.2.1:8081", "172.18.0.2:80"} {
				closed(to)
			}

			opened := l.run(c.list)
			generation := l.fw.kernel.generation()
			l.repair()
			if l.fw.kernel.generation() != generation {
				t.Error("the rules were written again without need")
			}

			reloads := []string{c.rules}
			if c.save != "" {
				reloads = append(reloads, l.run(c.save))
			}
			for _, rules := range reloads {
				l.load(c.load, rules)
				l.repair()
				if got := l.run(c.list); got != opened {
					t.Errorf("after a reload:\n%s\nwant:\n%s", got, opened)
				}
			}

			l.ok(newFirewall(t).Sync(t.Context())) // as daemon --cleanup does
			if got := l.run(c.list); got != original {
				t.Errorf("after the removal:\n%s\nwant:\n%s", got, original)
			}
		})
	}
}

func TestLegacyReloadIsNoticed(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	l.serve("host", "tcp", ":80")
	l.fw.OpenHostFirewall(testPorts)
	l.load("iptables-legacy-restore -w", "*filter\n:INPUT DROP [0:0]\nCOMMIT\n")

	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() {
		done <- nl.Enter(l.host, func() error {
			l.fw.KeepLegacyOpen(ctx)
			return nil
		})
	}()

	l.expect(t, "host saw 192.0.2.9", func() string { return l.ask("client", "tcp", "192.0.2.1:80") })
	cancel()
	l.ok(<-done)
}

// A rule for established connections does not admit new ones, also if it is written with -m state.
func TestRefusalBehindStateMatch(t *testing.T) {
	l := newLab(t)
	l.load("iptables-nft-restore", rejectingRules)
	found, err := l.fw.Refusals(t.Context(), addrs("192.0.2.9"), []Wanted{{TCP: true, Port: 7946}, {TCP: true, Port: 22}})
	if err != nil || len(found) != 1 || found[0].Wanted.Port != 7946 {
		t.Errorf("got %+v, %v", found, err)
	}
}

func TestLegacyJumpPosition(t *testing.T) {
	const (
		ours = "-N MINICTL-INPUT\n-A MINICTL-INPUT -p tcp -m tcp --dport 80 -j ACCEPT\n"
		drop = "-P INPUT DROP\n"
		jump = "-A INPUT -j MINICTL-INPUT\n"
		ban  = "-A INPUT -s 192.0.2.9/32 -j DROP\n"
		log  = "-A INPUT -m limit --limit 5/min -j LOG --log-prefix \"denied: \"\n"

		remove = "-D INPUT -j MINICTL-INPUT"
	)
	for name, c := range map[string]struct {
		listing string
		want    []string
	}{
		"open anyway":          {ban, nil},
		"in place":             {ours + drop + ban + jump + log, nil},
		"before the log":       {ours + drop + ban + log, []string{"-I INPUT 2 -j MINICTL-INPUT"}},
		"a ban is appended":    {ours + drop + jump + ban, []string{remove, "-I INPUT 2 -j MINICTL-INPUT"}},
		"no UDP, then a ban":   {ours + drop + "-A INPUT -p udp -j DROP\n" + ban, []string{"-I INPUT 3 -j MINICTL-INPUT"}},
		"a denial by protocol": {ours + ban + "-A INPUT -p udp -j DROP\n-A INPUT -p tcp -j REJECT", []string{"-I INPUT 2 -j MINICTL-INPUT"}},
		"bans share its chain": {ours + "-A INPUT -s 192.0.2.9/32 -j END\n-A INPUT -j END\n-A END -j DROP", []string{"-I INPUT 2 -j MINICTL-INPUT"}},
		"loaded twice":         {ours + drop + jump + jump, []string{remove}},
		"the firewall is off":  {ours + jump, []string{remove, "-F MINICTL-INPUT", "-X MINICTL-INPUT"}},
		"a comment is no rule": {`-A INPUT -m comment --comment "was -j DROP" -j ACCEPT`, nil},
	} {
		if got := planLegacy(c.listing, opening{ports: testPorts[:1]}); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func FuzzPlanLegacy(f *testing.F) {
	f.Add(rejectingRules)
	f.Add(subchainRules + "-A REST -j REST\n-A INPUT -j MINICTL-INPUT")
	f.Fuzz(func(t *testing.T, listing string) {
		for _, command := range planLegacy(listing, opening{ports: testPorts, bridges: []string{"br-a"}}) {
			if !strings.Contains(command, "MINICTL-") {
				t.Errorf("%q changes a rule that is not ours", command)
			}
		}
	})
}
