package firewall

import (
	"fmt"
	"slices"
	"testing"

	"github.com/minictl/minictl/netdriver/netdrivertest"
)

// TestRefusedPorts finds what drops the packets that hosts of a cluster send each other, and of which host, as iptables and nft write it.
func TestRefusedPorts(t *testing.T) {
	others := addrs("192.168.66.11", "192.168.66.12")
	wanted := []Wanted{{Port: 4789, Untracked: true}, {Port: 7946}, {TCP: true, Port: 7946}}
	for _, c := range []struct {
		rules []string
		want  []string
	}{
		{nil, nil},
		{[]string{"iptables -A INPUT -p udp --dport 4789 -j DROP"}, []string{"iptables INPUT in udp 4789 of 2"}},
		{[]string{"iptables -A INPUT -p udp -m udp --dport 4789 -j REJECT"}, []string{"iptables INPUT in udp 4789 of 2"}},
		{[]string{"iptables -A INPUT -p tcp --dport 7946 -j DROP"}, []string{"iptables INPUT in tcp 7946 of 2"}},
		{[]string{"iptables -A INPUT -s 192.168.66.12 -j DROP"}, []string{"iptables INPUT in udp 4789 of 1", "iptables INPUT in udp 7946 of 1", "iptables INPUT in tcp 7946 of 1"}},
		{[]string{"iptables -A OUTPUT -d 192.168.66.11 -p udp --dport 7946 -j DROP"}, []string{"iptables OUTPUT out udp 7946 of 1"}},
		{[]string{"iptables -P INPUT DROP", "iptables -A INPUT -p udp --dport 4789 -j ACCEPT", "iptables -A INPUT -m conntrack --ctstate ESTABLISHED -j ACCEPT", "iptables -A INPUT -p tcp --dport 7946 -j ACCEPT"},
			[]string{"iptables INPUT in udp 7946 of 2"}},
		{[]string{"iptables -P INPUT DROP", "iptables -A INPUT -p tcp -m multiport --dports 80,443 -j ACCEPT", "iptables -A INPUT -p udp -m multiport --dports 53,7000:8000 -j ACCEPT"},
			[]string{"iptables INPUT in udp 4789 of 2", "iptables INPUT in tcp 7946 of 2"}},
		{[]string{"iptables -A INPUT -p udp -m multiport ! --dports 7946,7947 -j DROP"}, []string{"iptables INPUT in udp 4789 of 2"}},
		{[]string{"nft add table inet mine", "nft add chain inet mine in { type filter hook input priority 0 ; policy drop ; }", "nft add rule inet mine in tcp dport 7946 ct state new accept"},
			[]string{"nft in in udp 4789 of 2", "nft in in udp 7946 of 2"}},
	} {
		t.Run(fmt.Sprint(c.rules), func(t *testing.T) {
			netdrivertest.NewNS(t)
			f := newFirewall(t)
			for _, rule := range c.rules {
				netdrivertest.MustRun(t, "", rule)
			}

			found, err := f.Refusals(t.Context(), others, wanted)
			if err != nil {
				t.Fatal(err)
			}

			var got []string
			for _, r := range found {
				proto, way := "udp", "in"
				if r.Wanted.TCP {
					proto = "tcp"
				}
				if r.Out {
					way = "out"
				}
				got = append(got, fmt.Sprintf("%s %s %s %s %d of %d", r.Owner, r.Chain, way, proto, r.Wanted.Port, len(r.Hosts)))
			}

			if !slices.Equal(got, c.want) {
				t.Errorf("%q, want %q", got, c.want)
			}
		})
	}
}
