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

// healthy returns the facts of n hosts that reach each other.
func healthy(n int) Facts {
	var f Facts
	for i := range n {
		addr := netip.AddrFrom4([4]byte{192, 168, 66, byte(11 + i)})
		f.Hosts = append(f.Hosts, Host{
			Name: fmt.Sprintf("host%d", i+1), Responded: true, MTU: 1500, Device: "eth0",
			Addr: netip.AddrPortFrom(addr, 7946), DataPath: netip.AddrPortFrom(addr, 4789),
		})
	}

	for _, a := range f.Hosts {
		for _, b := range f.Hosts {
			if a.Name != b.Name {
				came := Packets{Tried: true, Arrived: true, Accepted: true, Source: a.DataPath.Addr()}
				f.Paths = append(f.Paths, Path{From: a.Name, To: b.Name, Control: Answered, Gossip: came, Tunnel: came, MTU: 1500, PathMTU: 1500})
			}
		}
	}
	return f
}

// each applies change to the matching paths. An empty name matches every host.
func (f Facts) each(from, to string, change func(*Path)) {
	for i := range f.Paths {
		if w := &f.Paths[i]; (from == "" || w.From == from) && (to == "" || w.To == to) {
			change(w)
		}
	}
}

func lost(w *Path) { w.Tunnel, w.PathMTU = Packets{Tried: true}, 0 }
func dropped(w *Path) {
	w.Tunnel, w.PathMTU = Packets{Tried: true, Arrived: true, Source: w.Tunnel.Source}, 0
}

// TestDiagnose checks that one cause gives one finding, however many paths it breaks, and that its effects give none.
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
			f.each("", "host2", func(w *Path) { w.Control = Silent })
			f.Hosts[1].Refusals = []Refusal{{"firewalld", "inet", "firewalld", "filter_INPUT", false, tunnel}, {"firewalld", "inet", "firewalld", "filter_INPUT", false, Port{"tcp", 7946}}}
		}, []string{"control-port host2: firewall-cmd --permanent --add-port=4789/udp --add-port=7946/tcp && firewall-cmd --reload"}},
		{"a cloud that lets no tunnels through", func(f Facts) { f.each("", "", lost) }, []string{"tunnel-port : Open UDP port 4789 between host1, host2 and host3"}},
		{"one way alone", func(f Facts) { f.each("host1", "host3", lost) }, []string{"tunnel-port : Open UDP port 4789 from host1 to host3"}},
		{"an address that something translates", func(f Facts) {
			f.each("host3", "", dropped)
			f.each("host3", "", func(w *Path) { w.Tunnel.Source = netip.MustParseAddr("203.0.113.9") })
		}, []string{"address-translated host3: Have host3 leave the cluster"}},
		{"an asymmetric route", func(f Facts) {
			f.each("host1", "host2", dropped)
			f.each("host1", "host2", func(w *Path) { w.Tunnel.RPFiltered = true })
		},
			[]string{"reverse-path host2: sysctl -w net.ipv4.conf.eth0.rp_filter=2"}},
		{"a host behind a narrow link", func(f Facts) {
			f.each("host3", "", func(w *Path) { w.PathMTU = 1400 })
			f.each("", "host3", func(w *Path) { w.PathMTU = 1400 })
		}, []string{"path-mtu host3: ip link set dev eth0 mtu 1400"}},
		{"a daemon that does not run", func(f Facts) {
			f.Hosts[1].Responded = false
			f.each("", "host2", func(w *Path) { *w = Path{From: w.From, To: w.To, Control: Closed, Pings: true} })
			f.Hosts[0].NoLeader = true
		}, []string{"daemon-stopped host2: systemctl start minictl"}},
		{"a host that is off", func(f Facts) {
			f.Hosts[1].Responded = false
			f.each("", "host2", func(w *Path) { *w = Path{From: w.From, To: w.To, Control: Unreachable} })
		}, []string{"host-down : Start it"}},
		{"a cut between two", func(f Facts) {
			f.each("host1", "host2", func(w *Path) { *w = Path{From: w.From, To: w.To, Control: Silent} })
		},
			[]string{"hosts-cut : Check the link between them"}},
		{"a kernel without VXLAN", func(f Facts) { f.Hosts[1].NoTunnel = "kernel-module" }, []string{"kernel-module host2: modprobe vxlan"}},
		{"a card that breaks checksums, and so segments", func(f Facts) {
			f.each("host3", "", func(w *Path) { w.BadChecksum, w.BadSegmentation = true, true })
		}, []string{"checksum-offload host3: ethtool -K eth0 tx off"}},
		{"a clock", func(f Facts) { f.Hosts[2].ClockOffset = -time.Hour }, []string{"clock host3: timedatectl set-ntp true"}},
		{"clocks as they are", func(f Facts) { f.Hosts[2].ClockOffset = 5 * time.Second }, nil},
		{"no leader", func(f Facts) { f.Hosts[0].NoLeader = true }, []string{"no-leader host1: minictl cluster status"}},
		{"a network where the host has another", func(f Facts) {
			f.Hosts[0].Overlaps = []Overlap{{"ov_net1", netip.MustParsePrefix("10.8.0.0/24"), netip.MustParsePrefix("10.8.0.0/25")}}
		}, []string{"subnet-overlap host1: Recreate the network"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := healthy(3)
			c.breaks(f)
			findings := Diagnose(f)
			var got []string
			for i, x := range findings {
				got = append(got, fmt.Sprintf("%s %s: %s%s", x.Code, x.On, x.Cure, x.Advice))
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
			if len(f.Paths) > 0 && c.want == nil && !ok {
				t.Errorf("healthy hosts: %+v", Steps(f))
			}
		})
	}
}
