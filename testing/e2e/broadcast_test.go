package e2e

import (
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// TestBroadcastToPublishedPort finds a server as Jellyfin's clients do.
func TestBroadcastToPublishedPort(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	h1, h2 := pair(t, l)
	laptop := l.Client("laptop")

	h1.MustMinictl("run", "-d", "-p", "7001:53/udp", "-p", "0.0.0.0:7002:53/udp", "-p", "7003:53/udp", "-v", self(t)+":/echo:ro", "busybox", "/echo", udpEcho)
	p := newAppFolder(t, "p")
	p.write("compose.yaml", `
services:
  media:
    image: busybox
    command: /echo `+udpEcho+`
    volumes: ["`+self(t)+`:/echo:ro"]
    ports: ["7004:53/udp", "0.0.0.0:7005:53/udp"]
    deploy: {update_config: {monitor: 100ms}, placement: {constraints: [node.hostname==host2]}}
`)
	p.run(h2, 0, "minictl deploy")
	answered(t, l, laptop, h1.Addr().String()+":7001")
	answered(t, l, laptop, h1.Addr().String()+":7004")
	h1.MustRun("nft", "add table ip own; add chain ip own input { type filter hook input priority 0; }; add rule ip own input udp dport 7003 drop")

	var client *net.UDPConn
	if err := laptop.Do(func() (err error) { client, err = net.ListenUDP("udp4", nil); return err }); err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	_ = client.SetDeadline(time.Now().Add(patient))

	// An answer too many, from the closed port or through the host without a replica, would be read in place of a later one.
	for _, to := range []string{"192.168.66.255", "255.255.255.255"} {
		for _, c := range []struct {
			port uint16
			from *lab.Host
		}{{7003, nil}, {7004, h2}, {7005, h2}, {7001, h1}, {7002, h1}} {
			if _, err := client.WriteToUDPAddrPort([]byte("who"), netip.AddrPortFrom(netip.MustParseAddr(to), c.port)); err != nil {
				t.Fatal(err)
			}
			if c.from == nil {
				continue
			}

			answer := make([]byte, 100)
			n, from, err := client.ReadFromUDPAddrPort(answer)
			if want := netip.AddrPortFrom(c.from.Addr(), c.port); err != nil || from != want {
				t.Fatalf("a broadcast to %s is answered by %s, want %s: %v", to, from, want, err)
			}
			if !strings.Contains(string(answer[:n]), laptop.Addr().String()) {
				t.Errorf("port %d does not see the client's address: %s", c.port, answer[:n])
			}
		}
	}
}
