package firewall

import (
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/minictl/minictl/netdriver/netdrivertest"
	"github.com/minictl/minictl/netdriver/nl"
)

// A barred member's packets are dropped for that one VNI, whatever the header's reserved bits hold.
func TestBarredTunnels(t *testing.T) {
	l := newLab(t)
	l.serve("host", "udp", "192.0.2.1:4789")
	l.ok(l.fw.SetMembers(t.Context(), 4789, addrs("192.0.2.7", "192.0.2.9")))
	l.ok(l.fw.SetBarred(t.Context(), []Tunnel{
		{netip.MustParseAddr("192.0.2.9"), 0x010203}, {netip.MustParseAddr("192.0.2.7"), 0x010204}, {netip.MustParseAddr("2001:db8::1"), 1},
	}))

	send := func(vni, reserved byte) func() string {
		return func() string {
			answer := make([]byte, 64)
			err := nl.Enter(l.path("client"), func() error {
				c, err := net.Dial("udp", "192.0.2.1:4789")
				if err != nil {
					return err
				}
				defer c.Close()

				_ = c.SetDeadline(time.Now().Add(400 * time.Millisecond))
				if _, err = c.Write([]byte{8, 0, 0, 0, 1, 2, vni, reserved}); err == nil {
					_, err = c.Read(answer)
				}
				return err
			})
			return outcome("answered", err)
		}
	}

	l.expect(t, "answered", send(4, 0))
	l.expect(t, "timeout", send(3, 0))
	l.expect(t, "timeout", send(3, 1))

	if diff, err := l.fw.Repair(t.Context()); diff != "" || err != nil {
		t.Errorf("the rules were not recognised: %s, %v", diff, err)
	}

	l.ok(l.fw.SetBarred(t.Context(), nil))
	l.expect(t, "answered", send(3, 0))
}

// The rules in the tunnel's namespace come back after a flush, and are otherwise left alone.
func TestRepairTunnel(t *testing.T) {
	l := newLab(t)
	inside := func(command string) string { return netdrivertest.MustRun(t, l.path("client"), command) }
	repairs := func(want string) {
		t.Helper()
		if diff, err := l.fw.RepairTunnel(t.Context()); diff != want || err != nil {
			t.Fatalf("repaired %q, want %q: %v", diff, want, err)
		}
	}

	l.ok(l.fw.GuardTunnel(t.Context(), l.path("client"), 4789))
	repairs("")
	l.ok(l.fw.SetBarred(t.Context(), []Tunnel{{netip.MustParseAddr("248.0.0.9"), 7}}))
	repairs("")

	rules := inside("nft list ruleset")
	for command, found := range map[string]string{
		"nft flush ruleset": "the table was gone", "nft flush chain inet minictl input": "chain input had 0 rules, not 1",
	} {
		inside(command)
		repairs(found)
		repairs("")
		if got := inside("nft list ruleset"); got != rules {
			t.Errorf("after %s:\n%s\nwant\n%s", command, got, rules)
		}
	}
}
