package plan

import (
	"net/netip"
	"strings"
	"testing"
)

var shopNames = dockerNames{bridges: []string{"br-0123456789ab"}, subnets: []netip.Prefix{netip.MustParsePrefix("172.18.0.0/16")}}

func TestStaleIptablesRules(t *testing.T) {
	for rule, isStale := range map[string]bool{
		"filter DOCKER-USER -i eth0 -o br-+ -j DROP":                                               true,
		"filter DOCKER-USER -i BRIDGE ! -o BRIDGE -j ACCEPT":                                       true,
		"filter DOCKER-USER -s 172.16.0.0/14 -j DROP":                                              true,
		"filter ufw-user-forward -d 172.18.0.2/32 -p tcp -m tcp --dport 80 -j ACCEPT":              true,
		"filter INPUT -s 172.18.0.0/16 -p tcp -m tcp --dport 5432 -j ACCEPT":                       true,
		"filter FORWARD -i eth0 -o BRIDGE -j DROP":                                                 true,
		"nat PREROUTING -p tcp -m tcp --dport 25 -j DNAT --to-destination 172.18.0.2:25":           true,
		"filter DOCKER-USER -d 172.16.0.0/12 -p tcp -j ufw-docker-logging-deny":                    false,
		"filter DOCKER-USER -i eth0 -p tcp -m conntrack --ctorigdstport 8080 -j DROP":              false,
		"filter DOCKER-USER -o docker0 -s 172.17.0.0/16 -j DROP":                                   false,
		`filter INPUT -m comment --comment "not for 172.18.0.2" -j DROP`:                           false,
		"filter DOCKER -d 172.18.0.2/32 ! -i BRIDGE -o BRIDGE -p tcp -j ACCEPT":                    false,
		"filter MINICTL -o BRIDGE -j RETURN":                                                       false,
		"filter FORWARD -o BRIDGE -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT":            false,
		"filter FORWARD -o BRIDGE -j DOCKER":                                                       false,
		"filter FORWARD -i BRIDGE ! -o BRIDGE -j ACCEPT":                                           false,
		"filter FORWARD -i BRIDGE -o BRIDGE -j ACCEPT":                                             false,
		"nat POSTROUTING -s 172.18.0.0/16 ! -o BRIDGE -j MASQUERADE":                               false,
		"nat POSTROUTING -s 172.18.0.2/32 -d 172.18.0.2/32 -p tcp -m tcp --dport 80 -j MASQUERADE": false,
		"raw PREROUTING -d 172.18.0.2/32 ! -i BRIDGE -j DROP":                                      false,
	} {
		table, rule, _ := strings.Cut(strings.ReplaceAll(rule, "BRIDGE", shopNames.bridges[0]), " ")
		found := shopNames.rulesIn(Rulesets{Iptables: map[string]string{"iptables": "*" + table + "\n-A " + rule + "\nCOMMIT\n"}})
		if (len(found) == 1) != isStale {
			t.Errorf("%s: %q", rule, found)
		}
	}
}

const nftListing = `table ip filter {
	chain FORWARD {
		oifname "br-0123456789ab" counter packets 0 bytes 0 jump DOCKER
	}
}
table ip docker-bridges {
	chain filter-forward-in__br-0123456789ab {
		ip daddr 172.18.0.2 tcp dport 80 accept
	}
}
table inet firewalld {
	chain filter_FORWARD_ZONES {
		iifname "br-0123456789ab" goto filter_FWD_docker
	}
}
table inet mine {
	set apps {
		type ipv4_addr
		elements = { 10.0.0.1, 172.18.0.2 }
	}
	chain forward {
		iifname "eth0" oifname "br-*" drop
		ip saddr 172.16.0.0/12 accept comment "was br-*"
	}
}
`

func TestStaleNftablesRules(t *testing.T) {
	found := shopNames.rulesIn(Rulesets{Iptables: map[string]string{"iptables": "*filter\n:FORWARD DROP [0:0]\n"}, Nftables: nftListing})
	const want = "nft, in inet mine apps: elements = { 10.0.0.1, 172.18.0.2 }\n" + `nft, in inet mine forward: iifname "eth0" oifname "br-*" drop`
	if got := strings.Join(found, "\n"); got != want {
		t.Error(got)
	}
}

func FuzzStaleRules(f *testing.F) {
	f.Add(nftListing)
	f.Add("*filter\n:FORWARD DROP [0:0]\n-A FORWARD -i br-+ -s 172.18.0.0/16 -j DROP\n")
	f.Fuzz(func(t *testing.T, listing string) {
		rules := Rulesets{Iptables: map[string]string{"iptables": listing}, Nftables: listing}
		shopNames.rulesIn(rules)
		if found := (dockerNames{}).rulesIn(rules); len(found) > 0 {
			t.Errorf("without networks: %q", found)
		}
	})
}
