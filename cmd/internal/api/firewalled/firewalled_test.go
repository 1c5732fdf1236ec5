package firewalled

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
)

func closed(host, firewall, family, protocol string, first, last uint16) api.FirewalledPort {
	return api.FirewalledPort{
		Host: host, Publisher: "web", Protocol: protocol, First: first, Last: last, Extent: api.PortClosed,
		Firewall: firewall, Family: family, Table: "filter", Chain: "INPUT",
	}
}

func TestCommand(t *testing.T) {
	denied := closed("", "ufw", "ip", "tcp", 80, 80)
	denied.ByName = true
	for port, want := range map[api.FirewalledPort]string{
		closed("", "ufw", "ip6", "udp", 80, 90):       "ufw allow 80:90/udp",
		closed("", "ufw", "ip", "sctp", 80, 80):       "iptables -I INPUT -p sctp --dport 80 -j ACCEPT",
		closed("", "iptables", "ip6", "tcp", 80, 90):  "ip6tables -I INPUT -p tcp --dport 80:90 -j ACCEPT",
		closed("", "nft", "inet", "tcp", 80, 90):      "nft insert rule inet filter INPUT tcp dport 80-90 accept",
		closed("", "firewalld", "inet", "tcp", 1, 90): "firewall-cmd --add-port=1-90/tcp && firewall-cmd --permanent --add-port=1-90/tcp",
		denied: "ufw prepend allow 80/tcp",
	} {
		if got := Command([]api.FirewalledPort{port}); got != want {
			t.Errorf("%+v: %s", port, got)
		}
	}
}

func TestCommandOpensOnlyThePortsAddress(t *testing.T) {
	for _, c := range []struct{ firewall, address, want string }{
		{"ufw", "0.0.0.0", "ufw allow proto udp to 0.0.0.0/0 port 53"},
		{"ufw", "10.0.0.5", "ufw allow proto udp to 10.0.0.5/32 port 53"},
		{"firewalld", "::", "firewall-cmd --add-rich-rule='rule family=ipv6 port port=53 protocol=udp accept' &&"},
		{"firewalld", "10.0.0.5", "firewall-cmd --add-rich-rule='rule family=ipv4 destination address=10.0.0.5 port port=53 protocol=udp accept' &&"},
	} {
		port := closed("", c.firewall, "ip", "udp", 53, 53)
		port.Address = netip.MustParseAddr(c.address)
		if got := Command([]api.FirewalledPort{port}); !strings.HasPrefix(got, c.want) {
			t.Errorf("%s: %s", c.address, got)
		}
	}
}

func TestWarningsJoinPortsAndHosts(t *testing.T) {
	ports := []api.FirewalledPort{closed("c", "firewalld", "inet", "tcp", 80, 80)}
	for _, host := range []string{"b", "a"} {
		for _, family := range []string{"ip", "ip6"} {
			ports = append(ports, closed(host, "ufw", family, "tcp", 81, 81), closed(host, "ufw", family, "tcp", 80, 80))
		}
	}

	const want = "other machines cannot reach 80-81/tcp of web, because of the firewall of a, b. " +
		"To allow it, run there as root:\n    ufw allow 80:81/tcp"
	if got := Warnings(Merge(ports)); len(got) != 2 || got[0] != want {
		t.Errorf("%q", got)
	}
}

func TestOpening(t *testing.T) {
	stored, kept := Split([]api.FirewalledPort{
		closed("", "ufw", "ip", "udp", 1, 1000), closed("", "iptables", "ip", "tcp", 80, 81), closed("", "iptables", "ip6", "tcp", 80, 80),
	})
	if len(stored) != 1 || !slices.Equal(kept, []string{"80/tcp", "81/tcp"}) || CheckOpening(stored) != nil {
		t.Errorf("%v, %v", stored, kept)
	}

	denied := closed("a", "ufw", "ip", "tcp", 80, 80)
	denied.ByName = true
	for _, port := range []api.FirewalledPort{denied, closed("a", "nft", "inet", "sctp", 9, 9), closed("a", "nft", "inet", "udp", 1, 1000)} {
		if err := CheckOpening([]api.FirewalledPort{port}); err == nil || !strings.Contains(err.Error(), Name(port)) {
			t.Errorf("%+v: %v", port, err)
		}
	}
}
