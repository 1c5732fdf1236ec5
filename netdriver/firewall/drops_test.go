package firewall

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"github.com/minictl/minictl/netdriver/netdrivertest"
)

// TestDrops checks that a dropped packet is counted under its reason and that the count survives a rewrite.
func TestDrops(t *testing.T) {
	l := newLab(t)
	l.ok(l.fw.SetMembers(t.Context(), 4789, addrs("192.0.2.7")))
	count := func(r dropReason) uint64 {
		drops, err := l.fw.Drops()
		l.ok(err)
		return drops[string(r)]
	}

	for from, reason := range map[string]dropReason{"client": dropNonMember, "c1": dropContainerTunnel} {
		if n := count(reason); n != 0 {
			t.Errorf("%s: %d drops before any packet", reason, n)
		}
		l.expect(t, "counted", func() string {
			if got := l.ask(from, "udp", "192.0.2.1:4789"); count(reason) == 0 {
				return got
			}
			return "counted"
		})
	}

	l.ok(l.fw.SetMembers(t.Context(), 4789, addrs("192.0.2.8")))
	if count(dropNonMember) == 0 {
		t.Error("rewriting the table reset the counter")
	}

	l.run("nft flush ruleset")
	if n := count(dropNonMember); n != 0 {
		t.Errorf("%d drops without a table", n)
	}
}

// TestAddsCountersInPlace takes over the table of a version without counters, and does not recreate it.
func TestAddsCountersInPlace(t *testing.T) {
	netdrivertest.NewNS(t)
	netdrivertest.MustRun(t, "", "nft add table inet minictl")
	netdrivertest.MustRun(t, "", "nft add chain inet minictl guard_tunnel { type filter hook input priority raw ; }")
	netdrivertest.MustRun(t, "", "nft add rule inet minictl guard_tunnel udp dport 4789 drop")

	var log bytes.Buffer
	f := New(slog.New(slog.NewTextHandler(&log, nil)))
	defer f.Close()
	if err := f.SetMembers(t.Context(), 4789, addrs("192.0.2.7")); err != nil {
		t.Fatal(err)
	}

	if got := listing(t); log.Len() > 0 || !strings.Contains(got, `counter name "non_member" drop`) {
		t.Errorf("log: %s\ntable: %s", &log, got)
	}
}
