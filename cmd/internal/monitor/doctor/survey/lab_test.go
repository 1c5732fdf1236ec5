package survey

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/server"
	"github.com/minictl/minictl/netdriver/firewall"
	"github.com/minictl/minictl/testing/lab"
)

func TestMain(m *testing.M) {
	if len(os.Args) > 2 && os.Args[1] == memberRole {
		fmt.Fprintln(os.Stderr, member(os.Args[2:]))
		os.Exit(1)
	}
	lab.Main(m)
}

// memberRole makes the test binary run as a cluster member with a Survey and no containers.
const memberRole = "member"

// bridge stands in for a container network.
const bridge = "mini0"

// Files of a member's host.
const (
	socketFile = "/run/doctor.sock"
	tokenFile  = "/run/token-" // and the role
	lateFile   = "/run/late"   // if it exists, the clock is an hour behind
)

// member runs a member. Its arguments are a name and an address, followed by a peer and a token if it is to join.
func member(args []string) error {
	ctx, log := context.Background(), slog.New(slog.NewTextHandler(os.Stderr, nil))
	fw := firewall.New(log)
	c, err := cluster.Open(ctx, cluster.Config{Dir: "/var/lib/minictl", Name: args[0], Log: log})
	if err != nil {
		return err
	}

	s := New(log, fw, c.View, c.Peers, nil, nil, nil)
	s.SetStatus(noProblems{})
	s.now = func() time.Time {
		if _, err := os.Stat(lateFile); err == nil {
			return time.Now().Add(-time.Hour)
		}
		return time.Now()
	}

	changed := make(chan struct{}, 1)
	c.Start(cluster.Handlers{
		Calls: s.Handlers(),
		OnMembers: func() {
			select {
			case changed <- struct{}{}:
			default:
			}
		},
	})

	o := cluster.InitOptions{Advertise: netip.AddrPortFrom(netip.MustParseAddr(args[1]), cluster.ControlPort), DataPath: netip.MustParseAddr(args[1]), MTU: 1500}
	switch {
	case c.View.Clustered(): // started again
	case len(args) == 2:
		if err := c.Membership.Init(ctx, o); err != nil {
			return err
		}
		for _, role := range []cluster.Role{cluster.Manager, cluster.Worker} {
			token, _, err := c.Trust.Token(ctx, role, false)
			if err != nil {
				return err
			}
			if err := os.WriteFile(tokenFile+string(role), []byte(token), 0o600); err != nil {
				return err
			}
		}
	default:
		if err := c.Membership.Join(ctx, cluster.JoinOptions{Remote: args[2], Token: args[3], InitOptions: o}); err != nil {
			return err
		}
	}

	go func() {
		for range changed {
			var all []netip.Addr
			for _, m := range c.View.Members() {
				all = append(all, m.DataPath)
			}
			if err := fw.SetMembers(ctx, c.View.Self().DataPathPort, all); err != nil {
				log.Error("let members in", "err", err)
			}
		}
	}()

	changed <- struct{}{}
	if err := fw.SetBridge(ctx, firewall.Bridge{Interface: bridge, Subnets: []netip.Prefix{netip.MustParsePrefix("172.18.0.0/16")}, Masquerade: true}); err != nil {
		return err
	}

	_ = os.Remove(socketFile)
	l, err := net.Listen("unix", socketFile)
	if err != nil {
		return err
	}

	mux := http.NewServeMux()
	mux.Handle("/", server.New(server.Config{Log: log, Doctor: s}))
	mux.HandleFunc("POST /open/{host}/{stream...}", s.open)
	return http.Serve(l, mux)
}

// host is a lab's host with a member on it.
type host struct {
	*lab.Host
	t    testing.TB
	args []string
	proc *lab.Process
}

func (h *host) start() {
	h.t.Helper()
	self, err := os.Executable()
	if err != nil {
		h.t.Fatal(err)
	}
	h.proc = h.Start(append([]string{self, memberRole}, h.args...)...)
}

// examine asks the host's member; it waits for one that has just been started.
func (h *host) examine(l *lab.Lab) (report api.DoctorReport) {
	h.t.Helper()
	h.ask(l, http.MethodPost, "/cluster/doctor", nil, &report)
	return report
}

// findings returns the host's background results.
func (h *host) findings(l *lab.Lab) (out []api.Finding) {
	h.t.Helper()
	h.ask(l, http.MethodGet, "/cluster/findings", nil, &out)
	return out
}

func (h *host) ask(l *lab.Lab, method, path string, body, answer any) {
	h.t.Helper()
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", h.Path(socketFile))
	}}}

	l.Eventually(time.Minute, func() error {
		in, err := json.Marshal(body)
		if err != nil {
			return err
		}

		req, err := http.NewRequestWithContext(h.t.Context(), method, "http://doctor"+path, bytes.NewReader(in))
		if err != nil {
			return err
		}

		req.Header.Set("Content-Type", "application/json")
		res, err := client.Do(req)
		if err != nil {
			return fmt.Errorf("%w\n%s", err, h.proc.Output())
		}
		defer res.Body.Close()

		var b bytes.Buffer
		if _, err := b.ReadFrom(res.Body); err != nil || res.StatusCode != http.StatusOK {
			return fmt.Errorf("%s: %s, %w", res.Status, &b, err)
		}
		return json.Unmarshal(b.Bytes(), answer)
	})
}

// members makes a cluster of n hosts.
func members(t testing.TB, l *lab.Lab, n int) []*host {
	t.Helper()
	var hosts []*host
	for range n {
		hosts = add(t, l, hosts, cluster.Manager)
	}
	return hosts
}

// add starts one more member.
func add(t testing.TB, l *lab.Lab, hosts []*host, role cluster.Role) []*host {
	t.Helper()
	name := fmt.Sprintf("host%d", len(hosts)+1)
	h := &host{Host: l.Host(name), t: t}
	h.args = []string{name, h.Addr().String()}
	h.MustRun("sh", "-c", "sysctl -qw net.ipv4.ip_forward=1; ip link add "+bridge+" type bridge; ip link set "+bridge+" up")
	if len(hosts) > 0 {
		token, err := os.ReadFile(hosts[0].Path(tokenFile + string(role)))
		if err != nil {
			t.Fatal(err)
		}
		h.args = append(h.args, hosts[0].Addr().String(), string(token))
	}
	h.start()
	h.findings(l) // it answers once it has joined
	return append(hosts, h)
}

func text(v any) string {
	b, _ := json.MarshalIndent(v, "", "  ")
	return string(b)
}

// cause is something that is wrong between two hosts.
type cause struct {
	name   string
	breaks func()
	asked  *host
	kind   string
	on     *host  // where to type the cure; nil: on no host, or none in particular
	mends  func() // replaces a cure that cannot be run in the lab
	after  func() // removes what the cure leaves of the fault
}

// sh types a line on a host.
func sh(h *host, line string) func() {
	return func() { h.MustRun("sh", "-c", line) }
}

// TestPorts blocks each cluster port at the sender, at the receiver and in between.
func TestPorts(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	hosts := members(t, l, 2)
	h1, h2 := hosts[0], hosts[1]
	cureAll(t, l, h1, []cause{
		{"tunnels' port, iptables", sh(h2, "iptables -A INPUT -p udp --dport 4789 -j DROP"), h1, "tunnel-port", h2, nil, sh(h2, "iptables -F")},
		{"tunnels' port, asked at the other end", sh(h2, "iptables -A INPUT -p udp --dport 4789 -j DROP"), h2, "tunnel-port", h2, nil, sh(h2, "iptables -F")},
		{"tunnels' port, nft", sh(h2, "nft add table inet mine; nft add chain inet mine in '{ type filter hook input priority 0; }'; nft add rule inet mine in udp dport 4789 drop"), h1, "tunnel-port", h2, nil, sh(h2, "nft delete table inet mine")},
		{"tunnels' port, the sender's rules", sh(h1, "iptables -A OUTPUT -p udp --dport 4789 -j DROP"), h2, "tunnel-port", h1, nil, sh(h1, "iptables -F")},
		{"tunnels' port, between the hosts", func() { l.Drop(h2.Host, "udp", 4789) }, h1, "tunnel-port", nil, l.HealAll, nil},
		{"gossip's port", sh(h2, "iptables -A INPUT -p udp --dport 7946 -j DROP"), h1, "gossip-port", h2, nil, sh(h2, "iptables -F")},
		{"gossip's port, between the hosts", func() { l.Drop(h2.Host, "udp", 7946) }, h1, "gossip-port", nil, l.HealAll, nil},
		{"control port", sh(h2, "iptables -A INPUT -p tcp --dport 7946 -m conntrack --ctstate NEW -j DROP"), h2, "control-port", h2, nil, sh(h2, "iptables -F")},
		{"all ports", sh(h2, "iptables -A INPUT -i lo -j ACCEPT; iptables -A INPUT -p icmp -j ACCEPT; iptables -A INPUT -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT; iptables -P INPUT DROP"),
			h2, "control-port", h2, nil, sh(h2, "iptables -P INPUT ACCEPT; iptables -F")},
	})
}

// TestCauses breaks other things than ports.
func TestCauses(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	hosts := members(t, l, 2)
	h1, h2 := hosts[0], hosts[1]

	// A real link carries segments, but veth passes a large packet whole, and the size limit would drop it.
	h1.MustRun("ethtool", "-K", "eth0", "tx", "off")
	const narrow = "nft add table netdev way; nft add chain netdev way in '{ type filter hook ingress device eth0 priority 0; }'; nft add rule netdev way in ip length '>' 1437 drop"
	cureAll(t, l, h1, []cause{
		{"path MTU", sh(h2, narrow), h1, "path-mtu", h1, nil, func() {
			h2.MustRun("nft", "delete", "table", "netdev", "way")
			h1.MustRun("ip", "link", "set", "dev", "eth0", "mtu", "1500") // or h2's full segments would be lost from now on
		}},
		{"a translated address", sh(h1, "nft add table ip way; nft add chain ip way out '{ type filter hook postrouting priority 0; }'; nft add rule ip way out udp dport 4789 ip saddr set 192.168.66.99"),
			h2, "address-translated", h1, sh(h1, "nft delete table ip way"), nil},
		{"an asymmetric route", sh(h2, "ip link add other type bridge; ip link set other up; ip route add 192.168.66.11 dev other table 77; ip rule add pref 10 ipproto udp sport 4789 lookup 77; sysctl -qw net.ipv4.conf.eth0.rp_filter=1"),
			h1, "reverse-path", h2, nil, sh(h2, "ip rule del pref 10; ip link del other")},
		{"forwarding", sh(h1, "sysctl -qw net.ipv4.ip_forward=0"), h2, "forwarding", h1, nil, nil},
		{"others' rules for containers", sh(h1, "iptables -P FORWARD DROP"), h2, "firewall", h1, nil, sh(h1, "iptables -P FORWARD ACCEPT; iptables -F")},
		{"clock", sh(h2, "touch "+lateFile), h1, "clock", nil, sh(h2, "rm "+lateFile), nil},
		{"no daemon", func() { _ = h2.proc.Kill() }, h1, "daemon-stopped", h2, h2.start, nil},
		{"no leader", func() { _ = h1.proc.Kill() }, h2, "daemon-stopped", h1, h1.start, nil},
		{"no cable", func() { l.Unplug(h2.Host) }, h1, "host-down", nil, func() { l.Plug(h2.Host) }, nil},
	})
}

// cureAll injects each cause in turn, checks that it is the only finding, runs its cure and checks that the finding is
// gone.
func cureAll(t *testing.T, l *lab.Lab, first *host, causes []cause) {
	t.Helper()
	healthy(t, l, first, "")
	for _, c := range causes {
		t.Run(c.name, func(t *testing.T) {
			if c.after != nil {
				defer c.after()
			}

			c.breaks()
			r := c.asked.examine(l)
			if len(r.Findings) != 1 || r.Findings[0].Code != c.kind {
				if c.mends != nil {
					c.mends()
				}
				t.Fatalf("want %s alone: %s", c.kind, text(r))
			}

			f := r.Findings[0]
			t.Logf("%s\n%s%s", f.Cause, f.Cure, f.Advice)
			if c.on != nil && f.On != c.on.Name() || c.on == nil && f.On != "" {
				t.Errorf("to be typed on %q: %s", f.On, f.Cure)
			}

			if c.mends != nil {
				c.mends()
			} else {
				c.on.MustRun("sh", "-c", f.Cure)
			}
			healthy(t, l, c.asked, f.Cure)
		})
	}
}

// TestBackground checks that a problem found twice is reported on every host until it ends. Then a worker joins.
func TestBackground(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	hosts := members(t, l, 3)
	healthy(t, l, hosts[0], "")
	hosts[1].MustRun("iptables", "-A", "INPUT", "-p", "udp", "--dport", "4789", "-j", "DROP")
	hosts[0].examine(l)
	hosts[0].examine(l)

	for _, h := range hosts {
		l.Eventually(time.Minute, func() error { // the findings of a host that answers late are left out
			f := h.findings(l)
			if len(f) != 1 || f[0].Code != "tunnel-port" || f[0].On != "host2" || f[0].Since.IsZero() || len(f[0].Hosts) != 3 {
				return fmt.Errorf("%s tells %s", h.Name(), text(f))
			}
			return nil
		})
	}

	hosts[1].MustRun("iptables", "-F")
	healthy(t, l, hosts[0], "iptables -F")
	for _, h := range hosts {
		if f := h.findings(l); len(f) > 0 {
			t.Errorf("%s still tells %s", h.Name(), text(f))
		}
	}

	worker := add(t, l, hosts, cluster.Worker)[3]
	t.Run("a worker's paths", func(t *testing.T) { workersPaths(t, l, hosts[0], worker) })
	t.Run("a worker's streams", func(t *testing.T) { workersStreams(t, l, hosts[0], worker) })
}

// TestPreflight checks two hosts that are not in a cluster yet.
func TestPreflight(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h1, h2 := members(t, l, 1)[0], l.Host("host2")
	for _, c := range []struct {
		at           *lab.Host
		breaks, want string
		encrypt      bool
	}{
		{h2, "", "", false},
		{h1.Host, "iptables -A INPUT -p udp --dport 4789 -j DROP", "tunnel-port host1", false},
		{h1.Host, "iptables -A INPUT -p udp --dport 7947 -j DROP", "tunnel-port host1", true},
		{h2, "iptables -A INPUT -p udp --dport 4789 -j DROP", "tunnel-port ", false},
		{h2, "", "", true},
		{h2, "iptables -A INPUT -p udp --dport 7946 -j DROP", "gossip-port ", false},
		{h2, "iptables -A INPUT -p tcp --dport 7946 -j DROP", "control-port ", false},
	} {
		h1.MustRun("iptables", "-F")
		c.at.MustRun("sh", "-c", c.breaks)
		var r api.DoctorReport
		h1.ask(l, http.MethodPost, "/cluster/doctor", api.DoctorRequest{Host: h2.Addr().String(), Encrypt: c.encrypt}, &r)
		got := ""
		for _, f := range r.Findings {
			got += f.Code + " " + f.On
		}
		if got != c.want {
			t.Errorf("%s: %s", c.breaks, text(r))
		}
	}
}

// healthy waits until nothing is found. Hosts need a moment to reconnect after a fault.
func healthy(t testing.TB, l *lab.Lab, asked *host, cure string) {
	t.Helper()
	l.Eventually(time.Minute, func() error {
		if r := asked.examine(l); len(r.Findings) > 0 || len(r.Steps) == 0 || slices.ContainsFunc(r.Steps, func(s api.DoctorStep) bool { return s.Result != api.StepOK }) {
			return fmt.Errorf("after %q: %s", cure, text(r))
		}
		return nil
	})
}

// noProblems is the status of a cluster in which only probes can find something.
type noProblems struct{}

func (noProblems) Problems(context.Context) []api.Finding { return nil }
func (noProblems) CountProblems(context.Context) int      { return 0 }
