package doctor

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
)

// whole are the facts of n hosts that reach each other.
func whole(n int) Facts {
	var f Facts
	for i := range n {
		addr := netip.AddrFrom4([4]byte{192, 168, 66, byte(11 + i)})
		f.Hosts = append(f.Hosts, Host{
			Name: fmt.Sprintf("host%d", i+1), Heard: true, MTU: 1500, Device: "eth0",
			Addr: netip.AddrPortFrom(addr, 7946), DataPath: netip.AddrPortFrom(addr, 4789),
		})
	}

	for _, a := range f.Hosts {
		for _, b := range f.Hosts {
			if a.Name != b.Name {
				came := Packets{Tried: true, Arrived: true, Taken: true, Source: a.DataPath.Addr()}
				f.Ways = append(f.Ways, Way{From: a.Name, To: b.Name, Control: Answered, Gossip: came, Tunnel: came, MTU: 1500, Carries: 1500})
			}
		}
	}
	return f
}

// each changes the ways that fit; an empty name fits all.
func (f Facts) each(from, to string, change func(*Way)) {
	for i := range f.Ways {
		if w := &f.Ways[i]; (from == "" || w.From == from) && (to == "" || w.To == to) {
			change(w)
		}
	}
}

func lost(w *Way) { w.Tunnel, w.Carries = Packets{Tried: true}, 0 }
func dropped(w *Way) {
	w.Tunnel, w.Carries = Packets{Tried: true, Arrived: true, Source: w.Tunnel.Source}, 0
}

// TestDiagnose: one cause is one finding, however many ways fail by it, and what follows from it is none.
func TestDiagnose(t *testing.T) {
	tunnel := Port{"udp", 4789}
	for _, c := range []struct {
		name   string
		breaks func(Facts)
		want   []string // kind, host where to type and cure, or a part of the advice
	}{
		{"nothing", func(Facts) {}, nil},
		{"a host drops what comes", func(f Facts) { f.each("", "host2", dropped) }, []string{"tunnel-port host2: iptables -I INPUT -p udp --dport 4789 -j ACCEPT"}},
		{"ufw", func(f Facts) {
			f.each("", "host2", dropped)
			f.Hosts[1].Refusals = []Refusal{{"ufw", "ip", "filter", "INPUT", false, tunnel}, {"ufw", "ip6", "filter", "INPUT", false, tunnel}, {"ufw", "ip", "filter", "OUTPUT", true, tunnel}}
		}, []string{"tunnel-port host2: ufw allow 4789/udp"}},
		{"firewalld", func(f Facts) {
			f.each("", "host2", func(w *Way) { w.Control = Silent })
			f.Hosts[1].Refusals = []Refusal{{"firewalld", "inet", "firewalld", "filter_INPUT", false, tunnel}, {"firewalld", "inet", "firewalld", "filter_INPUT", false, Port{"tcp", 7946}}}
		}, []string{"control-port host2: firewall-cmd --permanent --add-port=4789/udp --add-port=7946/tcp && firewall-cmd --reload"}},
		{"a cloud that lets no tunnels through", func(f Facts) { f.each("", "", lost) }, []string{"tunnel-port : Open UDP port 4789 between host1, host2 and host3"}},
		{"one way alone", func(f Facts) { f.each("host1", "host3", lost) }, []string{"tunnel-port : Open UDP port 4789 from host1 to host3"}},
		{"an address that something translates", func(f Facts) {
			f.each("host3", "", dropped)
			f.each("host3", "", func(w *Way) { w.Tunnel.Source = netip.MustParseAddr("203.0.113.9") })
		}, []string{"address-translated host3: Let host3 leave the cluster"}},
		{"the way back is another", func(f Facts) {
			f.each("host1", "host2", dropped)
			f.each("host1", "host2", func(w *Way) { w.Tunnel.Astray = true })
		},
			[]string{"reverse-path host2: sysctl -w net.ipv4.conf.eth0.rp_filter=2"}},
		{"a host behind a narrow link", func(f Facts) {
			f.each("host3", "", func(w *Way) { w.Carries = 1400 })
			f.each("", "host3", func(w *Way) { w.Carries = 1400 })
		}, []string{"path-mtu host3: ip link set dev eth0 mtu 1400"}},
		{"a daemon that does not run", func(f Facts) {
			f.Hosts[1].Heard = false
			f.each("", "host2", func(w *Way) { *w = Way{From: w.From, To: w.To, Control: Closed, Pings: true} })
			f.Hosts[0].Undecided = true
		}, []string{"daemon-stopped host2: systemctl start minictl"}},
		{"a host that is off", func(f Facts) {
			f.Hosts[1].Heard = false
			f.each("", "host2", func(w *Way) { *w = Way{From: w.From, To: w.To, Control: Unreachable} })
		}, []string{"host-down : Start it"}},
		{"a cut between two", func(f Facts) {
			f.each("host1", "host2", func(w *Way) { *w = Way{From: w.From, To: w.To, Control: Silent} })
		},
			[]string{"hosts-cut : Look at the link between them"}},
		{"an older member", func(f Facts) {
			f.each("", "host2", func(w *Way) { *w = Way{From: w.From, To: w.To, Control: Answered, Old: true} })
		},
			[]string{"old-version host2: Upgrade minictl on host2"}},
		{"a clock", func(f Facts) { f.Hosts[2].Ahead = -time.Hour }, []string{"clock host3: timedatectl set-ntp true"}},
		{"clocks as they are", func(f Facts) { f.Hosts[2].Ahead = 5 * time.Second }, nil},
		{"nobody decides", func(f Facts) { f.Hosts[0].Undecided = true }, []string{"undecided host1: minictl cluster status"}},
		{"a network where the host has another", func(f Facts) {
			f.Hosts[0].Overlaps = []Overlap{{"ov_net1", netip.MustParsePrefix("10.8.0.0/24"), netip.MustParsePrefix("10.8.0.0/25")}}
		}, []string{"subnet-overlap host1: Make the network anew"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := whole(3)
			c.breaks(f)
			findings := Diagnose(f)
			var got []string
			for i, x := range findings {
				got = append(got, fmt.Sprintf("%s %s: %s%s", x.Kind, x.On, x.Cure, x.Advice))
				if !strings.HasSuffix(x.Cause, ".") || len(x.Hosts) == 0 || x.Severity == "" {
					t.Errorf("not a whole finding: %+v", x)
				}
				if i < len(c.want) && strings.HasPrefix(got[i], c.want[i]) {
					got[i] = c.want[i]
				}
			}

			if !slices.Equal(got, c.want) {
				t.Errorf("%q, want %q", got, c.want)
			}

			ok := !slices.ContainsFunc(Steps(f), func(s api.DoctorStep) bool { return s.Result != api.StepOK })
			if len(f.Ways) > 0 && c.want == nil && !ok {
				t.Errorf("healthy hosts: %+v", Steps(f))
			}
		})
	}
}
