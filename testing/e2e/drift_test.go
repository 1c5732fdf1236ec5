package e2e

import (
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// TestDrift flushes rules, deletes links and replaces overlay entries. minictl must repair, count and report all of it.
func TestDrift(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	h1, h2 := start(t, l, "host1", "--metrics-addr", "127.0.0.1:9323"), start(t, l, "host2")
	join(t, h1, h2)
	laptop := l.Client("laptop")
	h1.MustMinictl("network", "create", "-d", "overlay", "ov_net1")
	h1.MustMinictl("run", "-d", "--name", "web1", "-p", "8080:80", "--network", "ov_net1", "httpd")
	h1.MustMinictl("run", "-d", "--name", "web2", "-p", "8081:80", "httpd")
	h2.MustMinictl("run", "-d", "--name", "far", "--network", "ov_net1", "busybox", "sleep", "6000")
	h1.MustMinictl("network", "create", "-d", "overlay", "--one-interface", "one")
	h1.MustMinictl("run", "-d", "--name", "web3", "-p", "8082:80", "--network", "one", "httpd")
	for _, name := range []string{"web1", "web2", "web3"} {
		awaitListener(t, l, h1, name, 80)
	}
	wantMatch(t, "figures", fetch(t, h1, "http://127.0.0.1:9323/metrics"), `(?s)minictl_drift_repaired_total\{kind="nft"\} 0\n.*minictl_endpoints 5\n.*minictl_host_up\{host="host2"\} 1\n.*minictl_leader_known 1\n.*minictl_members\{state="alive"\} 2\n`)
	wantMatch(t, "drops and record age", fetch(t, h1, "http://127.0.0.1:9323/metrics"),
		`(?s)minictl_firewall_drops_total\{reason="non_member"\} \d.*minictl_records_age_seconds\{host="host2"\} \d`)
	ns := "1-" + strings.TrimSpace(h1.MustMinictl("network", "inspect", "-f", "{{.Id}}", "ov_net1"))[:10]
	nsOne := "1-" + strings.TrimSpace(h1.MustMinictl("network", "inspect", "-f", "{{.Id}}", "one"))[:10]
	sandbox := strings.TrimSpace(h1.MustMinictl("inspect", "-f", "{{.NetworkSettings.SandboxKey}}", "web1"))
	inOne := func(script string) [][]string {
		return [][]string{{"ip", "netns", "exec", nsOne, "sh", "-ec", script}, {"nft", "flush", "ruleset"}}
	}

	works := func() error {
		for _, port := range []string{"8080", "8081", "8082"} {
			if _, errOut, code := laptop.Run(deadline(), "curl", "-sS", "-m", "2", "http://192.168.66.11:"+port+"/"); code != 0 {
				return errf("port %s: %s", port, errOut)
			}
		}
		for _, from := range []struct {
			h        *lab.Host
			name, to string
		}{{h1, "web1", "far"}, {h2, "far", "web1"}, {h1, "web2", "192.168.66.12"}, {h1, "web3", "192.168.66.12"}} {
			if _, errOut, code := from.h.Minictl("exec", from.name, "ping", "-c", "1", "-W", "1", from.to); code != 0 {
				return errf("%s does not reach %s: %s", from.name, from.to, errOut)
			}
		}
		return nil
	}

	l.Eventually(patient, works)
	whole := h1.Snapshot()
	links := func(h *lab.Host, prefix string) string {
		for _, line := range lines(h.MustRun("ip", "-o", "link", "show", "type", "veth")) {
			if f := strings.Fields(line); strings.Contains(line, "master "+prefix) {
				name, _, _ := strings.Cut(strings.TrimSuffix(f[1], ":"), "@")
				return name
			}
		}
		t.Fatalf("no link on %s", prefix)
		return ""
	}

	for _, c := range []struct {
		name, kind string
		do         [][]string
	}{
		{"rules flushed", "nft", [][]string{{"nft", "flush", "ruleset"}}},
		{"a container's rules flushed", "nft", [][]string{{"nsenter", "--net=" + sandbox, "nft", "flush", "ruleset"}, {"nft", "flush", "ruleset"}}},
		{"a bridge deleted", "link", [][]string{{"ip", "link", "del", "mini0"}}},
		{"a container's link deleted", "link", [][]string{{"ip", "link", "del", links(h1, "mini_gwbridge")}}},
		{"a hidden endpoint deleted", "link", inOne("ip link del $(ls /sys/class/net | grep ^gw)")},
		{"a hidden endpoint's filter deleted", "link", inOne("tc qdisc del dev $(ls /sys/class/net | grep ^gw) clsact")},
		{"its carrier deleted", "link", inOne("ip link del $(ls /sys/class/net | grep ^veth)")},
		{"the gateway bridge deleted", "link", [][]string{{"ip", "link", "del", "mini_gwbridge"}}},
		{"a tunnel deleted", "link", [][]string{{"ip", "-n", ns, "link", "del", "vxlan0"}, {"nft", "flush", "ruleset"}}},
		{"a row deleted", "neighbour", [][]string{{"ip", "-n", ns, "neigh", "flush", "dev", "vxlan0", "nud", "permanent"}, {"nft", "flush", "ruleset"}}},
		{"a row led elsewhere", "fdb", [][]string{{"bridge", "-n", ns, "fdb", "replace", "02:42:0a:00:00:03", "dev", "vxlan0", "dst", "192.168.66.99", "self", "permanent"}, {"nft", "flush", "ruleset"}}},
	} {
		t.Run(c.name, func(t *testing.T) {
			before := fetch(t, h1, "http://127.0.0.1:9323/metrics")
			for _, args := range c.do {
				h1.MustRun(args...)
			}
			l.Eventually(patient, func() error {
				if count(before, c.kind) == count(fetch(t, h1, "http://127.0.0.1:9323/metrics"), c.kind) {
					return errf("no drift of kind %s is counted", c.kind)
				}
				return works()
			})
		})
	}

	_, errOut, _ := h1.Minictl("info")
	const repaired = `omething else on this host has changed .* nft \d+, link \d+, fdb \d+, neighbour \d+; last at \d{4}-\S+: \S`
	wantMatch(t, "info", errOut, `(?m)^WARNING: s`+repaired)
	wantMatch(t, "cluster status", h1.MustMinictl("cluster", "status"), `(?m)^S`+repaired)
	if out := h2.MustMinictl("cluster", "status"); strings.Contains(out, "omething else") {
		t.Errorf("nobody has changed anything on host2: %s", out)
	}

	l.Eventually(patient, func() error {
		now := h1.Snapshot()
		if diff := lab.Diff(section(whole, "nft"), section(now, "nft")); diff != "" {
			return errf("not as before:\n%s", diff)
		}
		return nil
	})

	// Docker drops unknown forwarded traffic, so minictl uses its DOCKER-USER chain.
	h1.MustRun("nft", "add", "table", "ip", "filter")
	h1.MustRun("nft", "add", "chain", "ip", "filter", "DOCKER-USER")
	h1.MustRun("nft", "add", "chain", "ip", "filter", "FORWARD", "{ type filter hook forward priority 0; policy drop; }")
	h1.MustRun("nft", "add", "rule", "ip", "filter", "FORWARD", "jump", "DOCKER-USER")
	l.Eventually(patient, works)

	// An administrator's rules are reported but not changed.
	h1.MustRun("nft", "delete", "table", "ip", "filter")
	h1.MustRun("nft", "add", "table", "ip", "filter")
	h1.MustRun("nft", "add", "chain", "ip", "filter", "FORWARD", "{ type filter hook forward priority 0; policy drop; }")

	l.Eventually(patient, func() error {
		_, errOut, _ := h1.Minictl("info")
		for _, bridge := range []string{"mini0", "mini_gwbridge"} {
			if !strings.Contains(errOut, "iptables -I FORWARD -i "+bridge+" -j ACCEPT && iptables -I FORWARD -o "+bridge+" -j ACCEPT") {
				return errf("info does not tell what to do: %s", errOut)
			}
		}
		return nil
	})

	if works() == nil {
		t.Error("a policy of drop drops nothing: this test shows nothing")
	}

	for _, bridge := range []string{"mini0", "mini_gwbridge"} { // what iptables would write
		for _, direction := range []string{"iifname", "oifname"} {
			h1.MustRun("nft", "insert", "rule", "ip", "filter", "FORWARD", direction, bridge, "accept")
		}
	}

	l.Eventually(patient, works)
	l.Eventually(patient, func() error {
		if _, errOut, _ := h1.Minictl("info"); strings.Contains(errOut, "-j ACCEPT") {
			return errf("info still warns: %s", errOut)
		}
		return nil
	})
}

func section(s lab.Snapshot, title string) lab.Snapshot {
	for _, sec := range s {
		if sec.Title == title {
			return lab.Snapshot{sec}
		}
	}
	return nil
}

// count finds a kind's line of drift.
func count(metrics, kind string) string {
	for line := range strings.Lines(metrics) {
		if value, ok := strings.CutPrefix(line, `minictl_drift_repaired_total{kind="`+kind+`"} `); ok {
			return value
		}
	}
	return ""
}
