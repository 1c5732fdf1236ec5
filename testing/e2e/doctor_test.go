package e2e

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// TestDoctor breaks the connection between containers, runs minictl doctor and then the cure that it prints, and checks
// that the ping works again. Faults that need no containers are tested in cmd/internal/monitor/doctor/survey.
func TestDoctor(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	l.UseDisks()
	h1, h2 := pair(t, l)
	hosts := map[string]*lab.Host{"host1": h1, "host2": h2}
	h1.MustMinictl("network", "create", "-d", "overlay", "ov_net1")
	h1.MustMinictl("run", "-d", "--name", "bbox1", "--network", "ov_net1", "busybox", "httpd", "-f", "-p", "127.0.0.1:8080")
	h2.MustMinictl("run", "-d", "--name", "bbox2", "--network", "ov_net1", "busybox", "sleep", "6000")
	h2.MustMinictl("run", "-d", "--name", "bbox3", "busybox", "sleep", "6000")
	awaitListener(t, l, h1, "bbox1", 8080)

	pings := func(from string) bool {
		_, _, code := h2.Minictl("exec", from, "ping", "-c", "1", "-W", "1", "bbox1")
		return code == 0
	}
	if !pings("bbox2") {
		t.Fatal("bbox2 does not reach bbox1")
	}

	// Learning cannot displace permanent FDB entries, so switching it on breaks nothing.
	ns := "1-" + strings.TrimSpace(h1.MustMinictl("network", "inspect", "-f", "{{.Id}}", "ov_net1"))[:10]
	h1.MustRun("ip", "-n", ns, "link", "set", "vxlan0", "type", "vxlan", "learning")

	wantMatch(t, "healthy", h1.MustMinictl("doctor"), `(?s)^host1 - host2  ok.*Nothing is wrong`)
	wantMatch(t, "healthy containers", h1.MustMinictl("doctor", "bbox2", "bbox1"), `(?s)ov_net1.*Nothing is wrong`)

	rule := func(args string) func() {
		return func() { h1.MustRun(append([]string{"iptables"}, strings.Fields(args)...)...) }
	}

	for _, c := range []struct {
		name   string
		breaks func()
		args   string
		want   string
		pings  string // the container that does not reach bbox1 before, and does after the cure
	}{
		{"a closed port", rule("-A INPUT -p udp --dport 4789 -j DROP"), "", "host1 drops container traffic from host2", "bbox2"},
		{"the same, from a container's side", rule("-R INPUT 1 -p udp --dport 4789 -j DROP"), "bbox2 bbox1", "host1 drops container traffic from host2", "bbox2"},
		{"a stopped container", func() { h1.MustMinictl("stop", "-t", "0", "bbox1") }, "bbox2 bbox1", "bbox1 is not running", "bbox2"},
		{"another network", func() {}, "bbox3 bbox1", "share no user-defined network", "bbox3"},
		{"another resolver", func() {
			h2.MustMinictl("exec", "bbox2", "sh", "-c", "echo nameserver "+lab.Gateway+" >/etc/resolv.conf")
		},
			"bbox2 bbox1", "resolv.conf names " + lab.Gateway, "bbox2"},
		{"others' rules", rule("-P FORWARD DROP"), "", "dropped by the chain FORWARD", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			c.breaks()
			if c.pings != "" && pings(c.pings) {
				t.Fatal("nothing is broken: this test shows nothing")
			}

			args := append([]string{"doctor"}, strings.Fields(c.args)...)
			out, errOut, code := h2.Minictl(args...)
			if code != 2 {
				t.Errorf("code %d, want 2: %s", code, errOut)
			}

			wantMatch(t, "the cause", strings.ReplaceAll(out, "\n", " "), c.want)
			cures := printedCure.FindAllStringSubmatch(out, -1)
			if cures == nil {
				t.Fatalf("nothing to type: %s", out)
			}

			for _, cure := range cures {
				runCure(t, cmp.Or(hosts[cure[1]], h2), cure[2])
			}

			if c.pings != "" && !pings(c.pings) {
				t.Errorf("not cured: %s", out)
			}

			l.Eventually(soon, func() error {
				if out, _, code := h2.Minictl(args...); code != 0 {
					return fmt.Errorf("still found: %s", out)
				}
				return nil
			})
		})
	}

	for args, want := range map[string]string{
		"bbox2 nobody":     "No host has a container named nobody",
		"bbox2 bbox1:8080": "listens only on 127.0.0.1:8080",
		"bbox2 bbox1:9090": "Nothing in bbox1 listens on port 9090; it listens on 8080",
	} {
		out, _, code := h2.Minictl(append([]string{"doctor"}, strings.Fields(args)...)...)
		if code != 2 {
			t.Errorf("%s: code %d, want 2", args, code)
		}
		wantMatch(t, args, out, want)
	}

	// A VPN that comes up later.
	h2.MustRun("sh", "-c", "ip link add vpn0 type bridge && ip link set vpn0 up && ip route add 10.0.0.0/25 dev vpn0")
	l.Eventually(soon, func() error {
		if out, _, code := h2.Minictl("doctor"); code != 1 || !strings.Contains(out, "overlaps the route to 10.0.0.0/25") {
			return fmt.Errorf("code %d, no word of the overlap: %s", code, out)
		}
		return nil
	})
	h2.MustRun("ip", "link", "del", "vpn0")

	// The daemon may repair a changed FDB entry before doctor sees it, hence the retry.
	mac := strings.TrimSpace(h1.MustMinictl("inspect", "-f", `{{(index .NetworkSettings.Networks "ov_net1").MacAddress}}`, "bbox1"))
	l.Eventually(patient, func() error {
		h2.MustRun("bridge", "-n", ns, "fdb", "replace", mac, "dev", "vxlan0", "dst", "192.168.66.99", "self", "permanent")
		if out, _, _ := h2.Minictl("doctor", "bbox2", "bbox1"); !strings.Contains(out, "points to 192.168.66.99") {
			return fmt.Errorf("no word of a row: %s", out)
		}
		return nil
	})

	l.Eventually(patient, func() error { // the same entry loses the replies to bbox1's packets
		h2.MustRun("bridge", "-n", ns, "fdb", "replace", mac, "dev", "vxlan0", "dst", "192.168.66.99", "self", "permanent")
		if out, _, _ := h2.Minictl("doctor", "bbox1", "bbox2"); !strings.Contains(out, "host2 cannot forward packets to bbox1") {
			return fmt.Errorf("the return path is not named: %s", out)
		}
		return nil
	})

	// A problem seen twice shows in cluster status, and --fix cures it after asking.
	for _, args := range []string{"-P FORWARD ACCEPT", "-F", "-A INPUT -p udp --dport 4789 -j DROP"} {
		rule(args)()
	}

	h2.Minictl("doctor")
	h2.Minictl("doctor")
	wantMatch(t, "cluster status", h1.MustMinictl("cluster", "status"), `host1# iptables -I INPUT -p udp --dport 4789 -j ACCEPT`)
	bin, err := lab.Binary()
	if err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithTimeout(t.Context(), patient)
	defer cancel()

	out, errOut, _ := h1.RunInput(ctx, "y\n", bin, "doctor", "--fix", "--report", "/run/found.tgz")
	wantMatch(t, "--fix", out+errOut, `(?s)To undo it:\n\n    iptables -D INPUT.*Done`)
	wantMatch(t, "--report", h1.MustRun("tar", "-tzf", "/run/found.tgz"), `doctor.json\nstatus.json\ninfo.json`)
	wantMatch(t, "fixed", h1.MustMinictl("doctor"), "Nothing is wrong")

	l.Eventually(patient, func() error { // the other host has yet to look again
		if out := h1.MustMinictl("cluster", "status"); strings.Contains(out, "iptables") {
			return errf("it is over: %s", out)
		}
		return nil
	})
}

// printedCure matches the host and the command of a cure in doctor's output. Without a host, it is typed where doctor was.
var printedCure = regexp.MustCompile(`Type(?: (?:here, )?on (\w+))?:\n\n    (.*)\n`)

// runCure runs a printed cure in a shell, as a user would.
func runCure(t *testing.T, h *lab.Host, cure string) {
	t.Helper()
	bin, err := lab.Binary()
	if err != nil {
		t.Fatal(err)
	}
	h.MustRun("sh", "-c", `minictl() { "$0" "$@"; }; `+cure, bin)
}

// TestDoctorLocalNetworks covers the faults of bridge and macvlan networks.
func TestDoctorLocalNetworks(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	l.UseDisks()
	h1, h2 := pair(t, l)
	run := func(h *lab.Host, name, network string, flags ...string) {
		h.MustMinictl(slices.Concat([]string{"run", "-d", "--name", name, "--network", network}, flags, []string{"busybox", "sleep", "6000"})...)
	}
	diagnose := func(from, to, kind string) string {
		t.Helper()
		out, _, code := h1.Minictl("doctor", from, to)
		if code != 2 || !strings.Contains(out, "failed: "+kind) {
			t.Fatalf("code %d, want %s: %s", code, kind, out)
		}
		return out
	}

	// A hypervisor without promiscuous mode delivers only frames for the machine's own MAC address.
	for i, h := range []*lab.Host{h1, h2} {
		h.MustMinictl("network", "create", "-d", "macvlan", "-o", "parent=eth0", "--subnet", "192.168.77.0/24", "lan")
		run(h, fmt.Sprint("lan", i+1), "lan", "--ip", fmt.Sprint("192.168.77.", 11+i))
	}
	h2.MustRun("nft", "add table netdev vm; add chain netdev vm in { type filter hook ingress device eth0 priority 0; }; "+
		"add rule netdev vm in meta pkttype other drop")
	diagnose("lan1", "lan2", "promiscuous-mode")
	h2.MustRun("nft", "delete table netdev vm")
	h1.MustMinictl("doctor", "lan1", "lan2")

	h1.MustMinictl("network", "create", "-o", "com.docker.network.bridge.enable_icc=false", "strict")
	run(h1, "app", "strict")
	run(h1, "db", "strict")
	diagnose("app", "db", "icc-disabled")
	h1.MustMinictl("network", "create", "usual")
	h1.MustMinictl("network", "connect", "usual", "app")
	h1.MustMinictl("network", "connect", "usual", "db")
	h1.MustMinictl("network", "disconnect", "strict", "db")
	h1.MustMinictl("doctor", "app", "db")

	if _, err := os.Stat("/proc/sys/net/bridge"); err != nil {
		return // without br_netfilter the last fault cannot occur
	}
	h1.MustRun("sh", "-c", "sysctl -qw net.bridge.bridge-nf-call-iptables=1; iptables -P FORWARD DROP")
	runCure(t, h1, printedCure.FindStringSubmatch(diagnose("app", "db", "bridge-netfilter"))[2])
	h1.MustMinictl("exec", "app", "ping", "-c", "1", "db")
}
