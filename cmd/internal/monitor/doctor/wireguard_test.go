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

// anywhere returns the facts of an encrypted cluster in which host3 and host4 only dial out, and talk through host1.
func anywhere() Facts {
	f := healthy(4)
	for i := range f.Hosts {
		h := &f.Hosts[i]
		h.Encrypted, h.WireGuard, h.DialOut = true, netip.AddrPortFrom(h.Addr.Addr(), 7947), i >= 2
	}

	f.each("", "", func(w *Path) {
		w.WireGuard, w.Inside, w.Measured = true, true, api.Path{Encrypted: true, RoundTrip: 20 * time.Millisecond}
		if w.To < "host3" {
			w.Knock = Packets{Tried: true, Arrived: true, Accepted: true}
		}
	})
	f.both("host3", "host4", viaHost1)
	return f
}

func (f Facts) both(a, b string, change func(*Path)) {
	f.each(a, b, change)
	f.each(b, a, change)
}

func viaHost1(w *Path)  { w.Measured.Relay = "host1" }
func down(w *Path)      { w.Measured.Down, w.Tunnel, w.PathMTU = true, Packets{Tried: true}, 0 }
func unknocked(w *Path) { w.Knock.Accepted = false }
func silent(w *Path)    { *w = Path{From: w.From, To: w.To, Control: Silent} }

func TestDiagnoseWireGuard(t *testing.T) {
	port := Port{"udp", 7947}
	for _, c := range []struct {
		name   string
		breaks func(Facts)
		want   []string // parts of the one finding
	}{
		{"a relay between hosts that dial out", func(Facts) {}, nil},
		{"a closed port whose host begins all tunnels itself", func(f Facts) { f.each("host1", "host2", unknocked) }, nil},
		{"a closed port, and a relay", func(f Facts) {
			f.both("host3", "host2", viaHost1)
			f.each("host3", "host2", unknocked)
			f.Hosts[1].Refusals = []Refusal{{"ufw", "ip", "filter", "INPUT", false, port}}
		}, []string{"warning tunnel-port", "a detour through host1.", "Type on host2: ufw allow 7947/udp"}},
		{"the relay's port is closed", func(f Facts) {
			f.both("host3", "host1", down)
			f.both("host3", "host4", down)
			f.each("host3", "host1", unknocked)
		}, []string{"error tunnel-port", "Type on host1: iptables -I INPUT -p udp --dport 7947 -j ACCEPT"}},
		{"the sender's rules", func(f Facts) {
			f.both("host1", "host2", down)
			f.each("host1", "host2", func(w *Path) { w.Knock = Packets{Tried: true, BlockedOut: true} })
		}, []string{"error tunnel-port", "Type on host1: iptables -I OUTPUT -p udp --dport 7947"}},
		{"a security group, before the switch", func(f Facts) {
			f.each("", "", func(w *Path) { w.Inside = false })
			f.both("host1", "host2", func(w *Path) { w.Measured.Down, w.Knock = true, Packets{Tried: true} })
		}, []string{"warning tunnel-port", "The switch to encryption needs", "Open UDP port 7947 between host1 and host2"}},
		{"an open port, and no handshake", func(f Facts) { f.both("host1", "host2", down) }, []string{"error tunnel-down", "between host1 and host2"}},
		{"a host without a tunnel", func(f Facts) {
			f.both("host2", "", down)
			f.Hosts[1].Fault = "address in use"
		}, []string{"error tunnel-down host2 has no WireGuard tunnel: address in use."}},
		{"no relay", func(f Facts) { f.both("host3", "host4", func(w *Path) { down(w); w.NoRelay = true }) }, []string{"error no-relay"}},
		{"no relay, and so no answer", func(f Facts) {
			f.Hosts[3].Responded = false
			f.each("", "host4", func(w *Path) { *w = Path{From: "host3", To: "host4", Control: Silent, NoRelay: true} })
		}, []string{"error no-relay Containers on host3 and host4 "}},
		{"one host's narrow link", func(f Facts) { f.both("host3", "", func(w *Path) { w.PathMTU = 1388 }) },
			[]string{"The paths from host3 to host1, host2 and host4 lose", "the narrow link is probably host3's."}},
		{"narrow links everywhere", func(f Facts) { f.each("", "", func(w *Path) { w.PathMTU = 1388 }) },
			[]string{"The path between host1, host2, host3 and host4 loses"}},
		{"a narrow link", func(f Facts) { f.both("host2", "host3", func(w *Path) { w.PathMTU = 1388 }) },
			[]string{"error path-mtu The path between host2 and host3 ", "Type: minictl cluster update --data-path-mtu 1388"}},
		{"a worker would cripple the cluster", func(f Facts) {
			f.Hosts[2].Worker = true
			f.both("host2", "host3", func(w *Path) { w.PathMTU = 300 })
		}, []string{"path-mtu", "Only workers say so (host3), so doctor prints no command for the cluster."}},
		{"a host that dials out is off", func(f Facts) {
			f.Hosts[3].Responded = false
			f.each("", "host4", silent)
		}, []string{"host-down host4 only dials out"}},
		{"only its daemon is", func(f Facts) {
			f.Hosts[3].Responded = false
			f.each("", "host4", silent)
			f.each("host1", "host4", func(w *Path) { w.Pings = true })
		}, []string{"daemon-stopped host4 answers through the tunnel"}},
		{"it cannot connect to one host", func(f Facts) {
			f.both("host4", "host2", silent)
			f.each("host4", "host2", func(w *Path) { w.Pings = true })
		}, []string{"control-port", "Open TCP port 7946, UDP port 7946 and UDP port 7947 from host4 to host2"}},
	} {
		f := anywhere()
		c.breaks(f)

		found := Diagnose(f)
		if len(found) != min(len(c.want), 1) {
			t.Errorf("%s: %q", c.name, found)
			continue
		}

		for _, part := range c.want {
			if got := fmt.Sprintf("%s %s %s", found[0].Severity, found[0].Code, found[0]); !strings.Contains(got, part) {
				t.Errorf("%s: %q lacks %q", c.name, got, part)
			}
		}

		if failed := slices.ContainsFunc(Steps(f), func(s api.DoctorStep) bool { return s.Result != api.StepOK }); failed != (c.want != nil) {
			t.Errorf("%s: %+v", c.name, Steps(f))
		}
	}
}

func TestStepsShowThePath(t *testing.T) {
	f := anywhere()
	f.each("host4", "host3", func(w *Path) { w.Measured.Loss = 0.02 })

	want := api.DoctorStep{What: "host3 - host4", Result: api.StepOK, Detail: "packets of 1500 bytes, encrypted, via host1, 20 ms, 2% loss"}
	if steps := Steps(f); !slices.Contains(steps, want) {
		t.Errorf("%+v", steps)
	}
}
