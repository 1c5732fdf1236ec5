package mesh

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/netdriver/netdrivertest"
	"github.com/minictl/minictl/netdriver/nl"
)

// tunnel is what all VPNs set up. Its interface leads nowhere.
const tunnel = `
ip link add vpn0 type veth peer name vpn1
echo 0 >/proc/sys/net/ipv6/conf/vpn0/disable_ipv6
ip link set vpn0 up; ip link set vpn1 up
echo 1 >/proc/sys/net/ipv4/conf/all/src_valid_mark
`

// wgQuick has the effect of wg-quick with AllowedIPs = 0.0.0.0/0, ::/0.
const wgQuick = tunnel + `
for v in -4 -6; do
	ip $v route add default dev vpn0 table 51820
	ip $v rule add not fwmark 51820 table 51820
	ip $v rule add table main suppress_prefixlength 0
done
nft 'table inet vpn { chain restore { type filter hook prerouting priority mangle; meta l4proto udp meta mark set ct mark; }; }'
`

// tailscale has the effect of Tailscale in nftables mode, with an exit node and access to the LAN.
const tailscale = tunnel + `
for v in -4 -6; do
	ip $v route add default dev vpn0 table 52
	for lan in $(ip $v route show proto kernel | cut -d' ' -f1); do ip $v route replace throw $lan table 52; done
	ip $v rule add priority 5210 fwmark 0x80000/0xff0000 table main
	ip $v rule add priority 5250 fwmark 0x80000/0xff0000 unreachable
	ip $v rule add priority 5270 table 52
done
nft 'table inet vpn { chain restore { type filter hook prerouting priority mangle
	ct state established,related ct mark & 0xff0000 != 0 meta mark set ct mark & 0xff0000; }; }'
`

// claimedBits drops packets with a bit that means something to Calico, Kubernetes or CNI's portmap.
const claimedBits = `nft 'table inet other {
	chain early { type filter hook prerouting priority -299; meta mark & 0xffffe000 != 0 drop; }
	chain late { type filter hook forward priority 0; meta mark & 0xffffe000 != 0 drop; }; }'`

// everywhere runs a script on the three hosts.
func (l *lab) everywhere(script string) {
	l.t.Helper()
	for _, h := range l.hosts[:3] {
		if out, err := netdrivertest.Run(h.Path, "sh", "-ec", script); err != nil {
			l.t.Fatalf("%v: %s", err, out)
		}
	}
}

// forwards checks that the client reaches the second host's container through the first host.
func (l *lab) forwards() {
	l.t.Helper()
	client, h1 := l.hosts[3], l.hosts[0]
	for _, network := range []string{"tcp", "udp"} {
		l.expect("IPv4", "client", network, netip.AddrPortFrom(h1.Addr, 80).String(), "c2 saw "+client.Addr.String())
		l.expect("IPv6", "client", network, netip.AddrPortFrom(h1.Addr6, 80).String(), "c2 saw "+client.Addr6.String())
	}
}

func TestBesideVPN(t *testing.T) {
	for name, script := range map[string]string{"wg-quick": wgQuick, "Tailscale": tailscale, "Calico": claimedBits} {
		t.Run(name+" first", func(t *testing.T) {
			t.Parallel()
			l := newLab(t)
			l.everywhere(script)
			l.state(2)
			l.forwards()
		})

		t.Run(name+" later", func(t *testing.T) {
			t.Parallel()
			l := newLab(t)
			l.state(2)
			l.everywhere(script)

			for i, m := range l.meshes {
				l.hosts[i].Do(t, func() error {
					n, err := m.Repair(t.Context())
					if n != 0 {
						t.Errorf("%d repairs are reported, though nothing was damaged", n)
					}
					return err
				})
			}
			l.forwards()
		})
	}
}

func TestPriority(t *testing.T) {
	own := nl.Rule{Priority: 100, Table: 0x6d690002}
	for other, want := range map[int]int{0: 4789, 15: 4789, 16: 15, 4786: 4785, 4789: 4788, 5210: 4789} {
		if got := priorityAmong([]nl.Rule{own, {Priority: other}}); got != want {
			t.Errorf("beside a rule at %d: %d, want %d", other, got, want)
		}
	}
}

// An earlier release marked packets like their connections. Its rules go, and its connections stay.
func TestUpgrade(t *testing.T) {
	l := newLab(t)
	l.state(2)
	l.forwards()

	h := l.hosts[1]
	h.Do(t, Prune)
	netdrivertest.MustRun(t, h.Path, "ip rule add priority 4789 fwmark 0x6d69000b table 0x6d69000b")
	netdrivertest.MustRun(t, h.Path, "nft table ip old { chain route { type filter hook prerouting priority 0; meta mark set 0; "+
		"iifname gw0 ct mark 0x6d69000b meta mark set ct mark; }; }")

	var c net.Conn
	for tries := 0; c == nil; tries++ {
		var said string
		if c, said = l.dial("client", "tcp", netip.AddrPortFrom(l.hosts[0].Addr, 80).String(), net.Dialer{}); tries == 20 {
			t.Fatalf("before the upgrade: %s", said)
		}
	}
	defer c.Close()

	netdrivertest.MustRun(t, h.Path, "nft delete table ip old")
	l.meshes[1].written = nil // as in a new daemon
	l.state(2)

	_ = c.SetDeadline(time.Now().Add(time.Minute))
	fmt.Fprint(c, "?")
	if _, err := io.ReadFull(c, make([]byte, 1)); err != nil {
		t.Errorf("a connection from before the upgrade: %v", err)
	}

	for rule := range strings.Lines(netdrivertest.MustRun(t, h.Path, "ip -details rule")) {
		if strings.Contains(rule, "fwmark 0x6d69") || !strings.Contains(rule, "proto kernel") {
			t.Errorf("outdated, or not safe from systemd-networkd: %s", rule)
		}
	}
}

// The daemon learns of a VPN's rules without waiting for its next round.
func TestWatchRules(t *testing.T) {
	h := netdrivertest.Hosts(t, 1)[0]
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	done := make(chan error)
	go func() { done <- nl.Enter(h.Path, func() error { return nl.WatchRules(ctx, cancel) }) }()

	for range 600 { // the watch may not have begun yet
		netdrivertest.MustRun(t, h.Path, "ip rule add table 7")
		select {
		case err := <-done:
			if err != nil {
				t.Error(err)
			}
			return
		case <-time.After(100 * time.Millisecond):
		}
	}
	t.Error("no change was reported")
}
