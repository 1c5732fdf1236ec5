package wireguard

import (
	"bytes"
	"crypto/rand"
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

// TestBulk: a TCP stream inside VXLAN, which makes batches of packets, arrives intact. So it does on a path that has to fragment.
func TestBulk(t *testing.T) {
	eachKind(t, 2, func(t *testing.T, hosts []*host) {
		setAll(hosts)
		var boxes []string
		for i, h := range hosts {
			box := netdrivertest.NewSandbox(t, h.Dir, "box").Path
			h.inside(fmt.Sprintf("ip link add vxlan0 mtu 1370 netns %s type vxlan id 5 dstport 4789 udpcsum remote %s", box, hosts[1-i].direct()))
			netdrivertest.MustRun(t, box, fmt.Sprintf("ip address add 10.9.0.%d/24 dev vxlan0", h.n))
			netdrivertest.MustRun(t, box, "ip link set vxlan0 up")
			boxes = append(boxes, box)
		}

		transfer(t, boxes[0], boxes[1], "10.9.0.2:7000")
		netdrivertest.MustRun(t, hosts[0].Path, "ip link set eth0 mtu 1300")
		transfer(t, boxes[0], boxes[1], "10.9.0.2:7001")
	})
}

func transfer(t *testing.T, from, to, address string) {
	t.Helper()
	var listener net.Listener
	var out net.Conn
	err := nl.Enter(to, func() (err error) { listener, err = net.Listen("tcp4", address); return err })
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	if err := nl.Enter(from, func() (err error) { out, err = net.Dial("tcp4", address); return err }); err != nil {
		t.Fatal(err)
	}

	sent := make([]byte, 1<<20)
	_, _ = rand.Read(sent)
	go func() {
		_, _ = out.Write(sent) // the other end tells
		out.Close()
	}()

	in, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()

	_ = in.SetDeadline(time.Now().Add(2 * time.Minute))
	if got, err := io.ReadAll(in); !bytes.Equal(got, sent) {
		t.Fatalf("%d of %d bytes have arrived: %v", len(got), len(sent), err)
	}
}

// TestOwnAddressChanges: a host that loses the address at which its peer knows it goes on from the new one.
func TestOwnAddressChanges(t *testing.T) {
	eachKind(t, 2, func(t *testing.T, hosts []*host) {
		a, b := hosts[0], hosts[1]
		setAll(hosts)
		b.mustReach(a.direct())

		moved := netip.MustParseAddr("192.168.66.99")
		netdrivertest.MustRun(t, a.Path, fmt.Sprintf("ip address delete %s/24 dev eth0", a.Addr))
		netdrivertest.MustRun(t, a.Path, fmt.Sprintf("ip address add %s/24 dev eth0", moved))

		a.mustReachAtOnce(b.direct())
		if got := b.sees(a).Endpoint.Addr(); got != moved {
			t.Errorf("b sees a at %s", got)
		}
	})
}

// TestSecondAddress: a host answers from the address that it was called at, the only one that the caller's router lets back in.
func TestSecondAddress(t *testing.T) {
	for _, second := range []string{"192.168.66.99/24", "fd00:66::99/64 nodad preferred_lft 0"} {
		t.Run(second[:4], func(t *testing.T) {
			eachKind(t, 2, func(t *testing.T, hosts []*host) {
				a, b := hosts[0], hosts[1]
				netdrivertest.MustRun(t, a.Path, "ip address add dev eth0 "+second)
				netdrivertest.MustRun(t, b.Path, "nft table inet router { chain in { type filter hook input priority 0; udp dport 7947 ct state new drop; }; }")

				floating := netip.MustParsePrefix(strings.Fields(second)[0]).Addr()
				a.spec.Peers[0].Endpoint, b.spec.Peers[0].Endpoint = netip.AddrPort{}, netip.AddrPortFrom(floating, port)
				setAll(hosts)

				b.mustReach(a.direct())
				a.mustReach(b.direct())
				if got := b.sees(a).Endpoint.Addr(); got != floating {
					t.Errorf("b sees a at %s", got)
				}
			})
		})
	}
}
