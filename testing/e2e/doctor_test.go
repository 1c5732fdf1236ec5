package e2e

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

// TestDoctor breaks what keeps containers of two hosts from each other. Who types minictl doctor, and then what it says, has them
// reach each other again. What it finds of hosts alone is in the tests of cmd/internal/doctor/survey.
func TestDoctor(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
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

	wantMatch(t, "healthy", h1.MustMinictl("doctor"), `(?s)^host1 - host2  ok.*Nothing is wrong`)
	wantMatch(t, "healthy containers", h1.MustMinictl("doctor", "bbox2", "bbox1"), `(?s)ov_net1.*Nothing is wrong`)

	rule := func(args string) func() {
		return func() { h1.MustRun(append([]string{"iptables"}, strings.Fields(args)...)...) }
	}

	typed := regexp.MustCompile(`Type (?:here, )?on (\w+):\n\n    (.*)\n`)
	for _, c := range []struct {
		name   string
		breaks func()
		args   string
		want   string
		pings  string // the container that does not reach bbox1 before, and does after the cure
	}{
		{"a closed port", rule("-A INPUT -p udp --dport 4789 -j DROP"), "", "host1 drops containers' packets from host2", "bbox2"},
		{"the same, from a container's side", rule("-R INPUT 1 -p udp --dport 4789 -j DROP"), "bbox2 bbox1", "host1 drops containers' packets from host2", "bbox2"},
		{"a stopped container", func() { h1.MustMinictl("stop", "-t", "0", "bbox1") }, "bbox2 bbox1", "bbox1 does not run", "bbox2"},
		{"another network", func() {}, "bbox3 bbox1", "on no common network", "bbox3"},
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
			cures := typed.FindAllStringSubmatch(out, -1)
			if cures == nil {
				t.Fatalf("nothing to type: %s", out)
			}

			for _, cure := range cures {
				if rest, ours := strings.CutPrefix(cure[2], "minictl "); ours {
					hosts[cure[1]].MustMinictl(strings.Fields(rest)...)
				} else {
					hosts[cure[1]].MustRun("sh", "-c", cure[2])
				}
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
		"bbox2 nobody":     "No host has a container nobody",
		"bbox2 bbox1:8080": "listens on 127.0.0.1:8080 alone",
		"bbox2 bbox1:9090": "Nothing in bbox1 listens on port 9090, but on 8080",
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
		if out, _, code := h2.Minictl("doctor"); code != 1 || !strings.Contains(out, "Network ov_net1 has the addresses") {
			return fmt.Errorf("code %d, no word of the overlap: %s", code, out)
		}
		return nil
	})
	h2.MustRun("ip", "link", "del", "vpn0")

	// A row that somebody changes is made good within half a minute, perhaps before anybody looks.
	ns := "1-" + strings.TrimSpace(h1.MustMinictl("network", "inspect", "-f", "{{.Id}}", "ov_net1"))[:10]
	mac := strings.TrimSpace(h1.MustMinictl("inspect", "-f", `{{(index .NetworkSettings.Networks "ov_net1").MacAddress}}`, "bbox1"))
	l.Eventually(patient, func() error {
		h2.MustRun("bridge", "-n", ns, "fdb", "replace", mac, "dev", "vxlan0", "dst", "192.168.66.99", "self", "permanent")
		if out, _, _ := h2.Minictl("doctor", "bbox2", "bbox1"); !strings.Contains(out, "leads to 192.168.66.99") {
			return fmt.Errorf("no word of a row: %s", out)
		}
		return nil
	})

	// With --fix it is typed, after a question; what is seen twice is told by cluster status.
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
	wantMatch(t, "--fix", out+errOut, `(?s)taken back by:\n\n    iptables -D INPUT.*Done`)
	wantMatch(t, "--report", h1.MustRun("tar", "-tzf", "/run/found.tgz"), `doctor.json\nstatus.json\ninfo.json`)
	wantMatch(t, "fixed", h1.MustMinictl("doctor"), "Nothing is wrong")

	l.Eventually(patient, func() error { // the other host has yet to look again
		if out := h1.MustMinictl("cluster", "status"); strings.Contains(out, "iptables") {
			return errf("it is over: %s", out)
		}
		return nil
	})
}
