package mesh

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/minictl/minictl/netdriver/netdrivertest"
)

// A range is served from end to end and no further, on the replica's host and through another, without an element for each port.
func TestPortRange(t *testing.T) {
	l := newLab(t)
	for _, port := range []int{9999, 10000, 20000} {
		l.serve("c2", port)
	}

	for i := range 2 {
		other := member(l.hosts[1-i], 1-i)
		w := Spec{Interface: link, MTU: 1450, Subnets: subnets, Self: member(l.hosts[i], i), Others: []Host{other}}
		for port := uint16(10000); port <= 20001; port++ {
			p, target := Port{Proto: "tcp", Port: port}, port
			if port == 20001 { // next to the range, but not of it
				target = 8080
			}

			if i == 0 {
				p.Others = []Count{{Host: other.Addresses[0], Four: 1, Six: 1}}
			} else {
				for _, a := range []string{"172.18.0.5", "fd00:18::5"} {
					p.Here = append(p.Here, netip.AddrPortFrom(netip.MustParseAddr(a), target))
				}
			}
			w.Ports = append(w.Ports, p)
		}
		l.hosts[i].Do(t, func() error { return l.meshes[i].Set(t.Context(), w) })
	}

	client := l.hosts[3]
	for _, h := range l.hosts[:2] {
		for to, from := range map[netip.Addr]netip.Addr{h.Addr: client.Addr, h.Addr6: client.Addr6} {
			l.expect("below the range", "client", "tcp", netip.AddrPortFrom(to, 9999).String(), "refused")
			for _, port := range []uint16{10000, 20000, 20001} {
				l.expect("published", "client", "tcp", netip.AddrPortFrom(to, port).String(), "c2 saw "+from.String())
			}
		}

		if rules := netdrivertest.MustRun(t, h.Path, "nft list ruleset"); !strings.Contains(rules, "tcp . 10000-2000") {
			t.Errorf("no range among %d bytes of rules", len(rules))
		}
	}
}
