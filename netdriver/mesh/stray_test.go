package mesh

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/minictl/minictl/netdriver/netdrivertest"
	"github.com/minictl/minictl/netdriver/nl"
)

// counters count the stream's packets: as they arrive at a host, and as they leave it on the wire.
const counters = `nft 'table inet watch {
	counter arrived { }
	counter left { }
	chain before { type filter hook prerouting priority -400; meta l4proto udp udp length 108 counter name arrived; }
	chain after { type filter hook postrouting priority 400; oifname eth0 meta l4proto udp udp length 108 counter name left; }; }'`

// A connection that one host forwards to another never takes the wire in the place of the mesh, in neither direction.
func TestNothingStrays(t *testing.T) {
	for name, damage := range map[string]func(l *lab, i int){
		"the neighbour is removed": func(l *lab, i int) {
			alone := *l.meshes[i].spec
			alone.Others = nil
			l.hosts[i].Do(l.t, func() error { return l.meshes[i].Set(l.t.Context(), alone) })
		},
		"the link is down": func(l *lab, i int) { netdrivertest.MustRun(l.t, l.hosts[i].Path, "ip link set "+link+" down") },
		"the host leaves": func(l *lab, i int) {
			l.hosts[i].Do(l.t, func() error { return l.meshes[i].Clear(l.t.Context()) })
			netdrivertest.MustRun(l.t, l.hosts[i].Path, "ip link delete "+link)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := newLab(t)
			client := l.hosts[3]
			l.everywhere(fmt.Sprintf("ip route add default via %s; ip route add default via %s; %s", client.Addr, client.Addr6, counters))
			l.state(2)
			l.forwards()

			// The streams are TCP's retransmissions in a form that can be counted.
			var requests, replies []func()
			for _, at := range []netip.Addr{l.hosts[0].Addr, l.hosts[0].Addr6} {
				request, reply := l.stream(at)
				requests, replies = append(requests, request), append(replies, reply)
			}

			for i, senders := range [][]func(){requests, replies} {
				damage(l, i)
				before := l.counter(i, "arrived")
				for end := time.Now().Add(time.Minute); l.counter(i, "arrived") < before+20; {
					if time.Now().After(end) {
						t.Fatalf("no packets arrive at host %d", i+1)
					}
					for _, send := range senders {
						send()
					}
				}
				if n := l.counter(i, "left"); n > 0 {
					t.Errorf("host %d has sent %d packets on the wire", i+1, n)
				}
			}
		})
	}
}

// stream opens a UDP connection through an address to the second container, and returns how to send in each direction.
func (l *lab) stream(through netip.Addr) (request, reply func()) {
	l.t.Helper()
	port := 81
	if through.Is6() {
		port++
	}

	for i, m := range l.meshes {
		spec := *m.spec
		p := Port{Proto: "udp", Port: uint16(port), Others: []Count{{Host: member(l.hosts[1], 1).Addresses[0], Four: 1, Six: 1}}}
		if i == 1 {
			p.Here = []netip.AddrPort{netip.MustParseAddrPort(fmt.Sprint("172.18.0.5:", port)), netip.MustParseAddrPort(fmt.Sprint("[fd00:18::5]:", port))}
		}
		spec.Ports = append(spec.Ports, p)
		l.hosts[i].Do(l.t, func() error { return m.Set(l.t.Context(), spec) })
	}

	var server *net.UDPConn
	var client net.Conn
	if err := nl.Enter(l.paths["c2"], func() (err error) {
		server, err = net.ListenUDP("udp", &net.UDPAddr{Port: port})
		return err
	}); err != nil {
		l.t.Fatal(err)
	}
	l.hosts[3].Do(l.t, func() (err error) {
		client, err = net.Dial("udp", netip.AddrPortFrom(through, uint16(port)).String())
		return err
	})
	l.t.Cleanup(func() { server.Close(); client.Close() })

	_, _ = io.WriteString(client, "?")
	_ = server.SetDeadline(time.Now().Add(time.Minute))
	_, from, err := server.ReadFrom(make([]byte, 1))
	if err != nil {
		l.t.Fatal(err)
	}

	data := []byte(strings.Repeat("x", 100))
	return func() { _, _ = client.Write(data) }, func() { _, _ = server.WriteTo(data, from) }
}

func (l *lab) counter(host int, name string) int {
	l.t.Helper()
	listing := netdrivertest.MustRun(l.t, l.hosts[host].Path, "nft list counter inet watch "+name)
	n, _ := strconv.Atoi(regexp.MustCompile(`packets (\d+)`).FindStringSubmatch(listing)[1])
	return n
}

// A host that is not on the network serves a port from its own containers.
func TestWithoutTheNetwork(t *testing.T) {
	l := newLab(t)
	h := l.hosts[0]
	netdrivertest.MustRun(t, h.Path, "ip link delete "+link)
	h.Do(t, func() error { return nl.SetSysctl(nl.Forwarding, "1") }) // as the bridge's driver does

	port := Port{Proto: "tcp", Port: 80, Here: []netip.AddrPort{netip.MustParseAddrPort("172.18.0.5:8080")}}
	h.Do(t, func() error { return l.meshes[0].Set(t.Context(), Spec{Interface: link, Ports: []Port{port}}) })
	l.expect("a client", "client", "tcp", netip.AddrPortFrom(h.Addr, 80).String(), "c1 saw "+l.hosts[3].Addr.String())
}

// A host that leaves the mesh resets the connections that it has forwarded.
func TestClearEndsConnections(t *testing.T) {
	l := newLab(t)
	l.state(2)
	l.forwards()

	h := l.hosts[0]
	var c net.Conn
	l.hosts[3].Do(t, func() (err error) {
		c, err = net.Dial("tcp", netip.AddrPortFrom(h.Addr, 80).String())
		return err
	})
	defer c.Close()

	h.Do(t, func() error { return l.meshes[0].Clear(t.Context()) })
	_ = c.SetDeadline(time.Now().Add(30 * time.Second))
	_, err := io.WriteString(c, "?")
	if err == nil {
		_, err = io.ReadAll(c)
	}
	if !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the client gets: %v", err)
	}
}

// A client on a LAN in the transit range reaches a host's own containers, although their replies belong to a translated connection.
func TestClientInTheTransitRange(t *testing.T) {
	l := newLab(t)
	l.state(1)
	netdrivertest.MustRun(t, l.hosts[0].Path, "ip address add 240.200.0.1/24 dev eth0")
	netdrivertest.MustRun(t, l.hosts[3].Path, "ip address add 240.200.0.2/24 dev eth0")
	l.expect("a client", "client", "tcp", "240.200.0.1:80", "c1 saw 240.200.0.2")
}
