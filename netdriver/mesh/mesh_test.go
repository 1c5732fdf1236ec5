package mesh

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/firewall"
	"github.com/minictl/minictl/netdriver/ipam"
	"github.com/minictl/minictl/netdriver/netdrivertest"
	"github.com/minictl/minictl/netdriver/nl"
)

// lab is three hosts and a client on a wire. Behind a bridge of the same subnets on each host is a container, c1 to c3.
//
//	client ── wire ──┬── h1 ── c1
//	                 ├── h2 ── c2     and a second wire for the network that joins them
//	                 └── h3 ── c3
type lab struct {
	t      *testing.T
	hosts  []netdrivertest.Host // the client is the last
	paths  map[string]string    // of namespaces
	walls  []*firewall.Firewall
	meshes []*Mesh
	taken  int              // the number of a host where something else has port 80
	family netdriver.Family // of port 80
}

const link = "mc-ingress"

var (
	subnets = []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24"), netip.MustParsePrefix("fd00:9::/64")}
	inside  = []netip.Prefix{netip.MustParsePrefix("172.18.0.0/16"), netip.MustParsePrefix("fd00:18::/64")}
)

func newLab(t *testing.T) *lab {
	t.Helper()
	l := &lab{t: t, hosts: netdrivertest.Hosts(t, 4), paths: map[string]string{}}
	dir := netdrivertest.Dir(t)
	joined := netdrivertest.NewSandbox(t, dir, "joined").Path

	run := func(path, format string, args ...any) {
		t.Helper()
		netdrivertest.MustRun(t, path, fmt.Sprintf(format, args...))
	}
	run(joined, "ip link add br0 type bridge")
	run(joined, "ip link set br0 up")

	for i, h := range l.hosts {
		name := fmt.Sprintf("h%d", i+1)
		l.paths[name] = h.Path
		if i == len(l.hosts)-1 {
			l.paths["client"] = h.Path
			break
		}
		run(joined, "ip link add p%d type veth peer name %s netns %s", i, link, h.Path)
		run(joined, "ip link set p%d master br0 up", i)
		self := member(h, i)
		run(h.Path, "ip link set %s address %s mtu 1450 up", link, self.MAC)
		h.Do(t, func() error { return nl.SetSysctl("net/ipv6/conf/"+link+"/disable_ipv6", "0") })
		run(h.Path, "ip addr add %s/24 dev %s", self.Addresses[0], link)
		run(h.Path, "ip addr add %s/64 dev %s nodad", self.Addresses[1], link)

		c := filepath.Join(dir, fmt.Sprintf("c%d", i+1))
		netdrivertest.NewSandbox(t, dir, filepath.Base(c))
		l.paths[filepath.Base(c)] = c
		run(h.Path, "ip link add gw0 type bridge")

		h.Do(t, func() error {
			return errors.Join(nl.SetSysctl("net/ipv6/conf/gw0/disable_ipv6", "0"), nl.SetSysctl("net/ipv4/conf/gw0/route_localnet", "1"),
				nl.SetSysctl("net/ipv4/conf/all/rp_filter", "1")) // as strict as a distribution may have it
		})

		run(h.Path, "ip link add pc type veth peer name eth0 netns %s", c)
		if err := nl.Enter(c, func() error { return nl.SetSysctl("net/ipv6/conf/eth0/disable_ipv6", "0") }); err != nil {
			t.Fatal(err)
		}

		for _, cmd := range []string{"addr add 172.18.0.1/16 dev gw0", "addr add fd00:18::1/64 dev gw0 nodad", "link set pc master gw0 up", "link set gw0 up"} {
			run(h.Path, "ip %s", cmd)
		}

		for _, cmd := range []string{"addr add 172.18.0.5/16 dev eth0", "addr add fd00:18::5/64 dev eth0 nodad", "link set eth0 up",
			"route add default via 172.18.0.1", "-6 route add default via fd00:18::1"} {
			run(c, "ip %s", cmd)
		}
		l.serve(filepath.Base(c), 8080)

		fw := firewall.New(netdrivertest.Quiet())
		fw.ObeyHostFirewall(true)
		t.Cleanup(func() { _ = fw.Close() })
		h.Do(t, func() error {
			return fw.SetBridge(t.Context(), firewall.Bridge{Interface: "gw0", Subnets: inside, Masquerade: true,
				Gateways: []netip.Addr{netip.MustParseAddr("172.18.0.1"), netip.MustParseAddr("fd00:18::1")}})
		})
		l.walls, l.meshes = append(l.walls, fw), append(l.meshes, New(fw))
	}
	return l
}

// member is what others know of a host.
func member(h netdrivertest.Host, i int) Host {
	a := netip.AddrFrom4([4]byte{10, 0, 0, byte(11 + i)})
	return Host{Addresses: []netip.Addr{a, netip.MustParseAddr(fmt.Sprintf("fd00:9::%d", 11+i))}, MAC: ipam.MAC(a), Own: []netip.Addr{h.Addr, h.Addr6}}
}

// state makes the containers of these hosts, given by number, serve port 80.
func (l *lab) state(serving ...int) {
	l.t.Helper()
	for i := range l.meshes {
		w := Spec{Interface: link, MTU: 1450, Subnets: subnets, Self: member(l.hosts[i], i)}
		for j := range l.meshes {
			if j != i {
				w.Others = append(w.Others, member(l.hosts[j], j))
			}
		}

		for _, proto := range []string{"tcp", "udp"} {
			p := Port{Proto: proto, Port: 80, Taken: l.taken == i+1, Family: l.family}
			for _, j := range serving {
				if j-1 == i {
					p.Here = []netip.AddrPort{netip.MustParseAddrPort("172.18.0.5:8080"), netip.MustParseAddrPort("[fd00:18::5]:8080")}
				} else {
					p.Others = append(p.Others, Count{Host: member(l.hosts[j-1], j-1).Addresses[1], Four: 1, Six: 1})
				}
			}
			w.Ports = append(w.Ports, p)
		}
		l.hosts[i].Do(l.t, func() error { return l.meshes[i].Set(l.t.Context(), w) })
	}
}

// serve answers "NAME saw SOURCE" at a port of a namespace until the test ends.
func (l *lab) serve(name string, port int) {
	l.t.Helper()
	at := fmt.Sprintf("[::]:%d", port)
	err := nl.Enter(l.paths[name], func() error {
		ln, err := net.Listen("tcp", at)
		if err != nil {
			return err
		}
		l.t.Cleanup(func() { _ = ln.Close() })

		udp, err := net.ListenPacket("udp", at)
		if err != nil {
			return err
		}
		l.t.Cleanup(func() { _ = udp.Close() })

		go func() {
			for c, err := ln.Accept(); err == nil; c, err = ln.Accept() {
				fmt.Fprintf(c, "%s saw %s\n", name, host(c.RemoteAddr()))
				go func() { _, _ = io.Copy(c, c); _ = c.Close() }()
			}
		}()

		go func() {
			buf := make([]byte, 64)
			for _, from, err := udp.ReadFrom(buf); err == nil; _, from, err = udp.ReadFrom(buf) {
				_, _ = udp.WriteTo(fmt.Appendf(nil, "%s saw %s\n", name, host(from)), from)
			}
		}()
		return nil
	})
	if err != nil {
		l.t.Fatal(err)
	}
}

func host(a net.Addr) string {
	return netip.MustParseAddrPort(a.String()).Addr().Unmap().WithZone("").String()
}

// dial connects from a namespace and returns the server's greeting.
func (l *lab) dial(from, network, to string, d net.Dialer) (c net.Conn, said string) {
	d.Timeout = cmp.Or(d.Timeout, time.Second)
	err := nl.Enter(l.paths[from], func() (err error) {
		if c, err = d.DialContext(context.Background(), network, to); err != nil {
			return err
		}
		if err := c.SetDeadline(time.Now().Add(d.Timeout)); err != nil {
			return err
		}
		if network == "udp" {
			if _, err := io.WriteString(c, "?"); err != nil {
				return err
			}
		}
		said, err = bufio.NewReader(c).ReadString('\n')
		return err
	})

	var ne net.Error
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return nil, "refused"
	case errors.As(err, &ne) && ne.Timeout():
		return nil, "timeout"
	case err != nil:
		return nil, err.Error()
	}
	return c, strings.TrimSpace(said)
}

// expect asks until the answer is the wanted one, since a busy machine may be late; a wanted silence has to be there at once.
func (l *lab) expect(what, from, network, to, want string) {
	l.t.Helper()
	var got string
	for end := time.Now().Add(20 * time.Second); time.Now().Before(end); {
		c, said := l.dial(from, network, to, net.Dialer{})
		if c != nil {
			_ = c.Close()
		}
		if got = said; got == want {
			return
		}
		if want == "timeout" {
			break
		}
	}
	l.t.Errorf("%s: %s by %s to %s: %q, want %q", what, from, network, to, got, want)
}

func TestTraffic(t *testing.T) {
	l := newLab(t)
	l.serve("h2", 7001)
	l.state(2)
	client, h1 := l.hosts[3], l.hosts[0]
	for _, network := range []string{"tcp", "udp"} {
		for i, h := range l.hosts[:3] {
			what := fmt.Sprintf("a client by host %d", i+1)
			l.expect(what, "client", network, netip.AddrPortFrom(h.Addr, 80).String(), "c2 saw "+client.Addr.String())
			l.expect(what, "client", network, netip.AddrPortFrom(h.Addr6, 80).String(), "c2 saw "+client.Addr6.String())
		}
		l.expect("a host without a container", "h1", network, "127.0.0.1:80", "c2 saw 10.0.0.11")
	}

	at1, at1six := netip.AddrPortFrom(h1.Addr, 80).String(), netip.AddrPortFrom(h1.Addr6, 80).String()
	for _, c := range []struct{ what, from, to, want string }{
		{"a host by its own address", "h1", at1, "c2 saw 10.0.0.11"},
		{"the same by IPv6", "h1", at1six, "c2 saw fd00:9::11"},
		{"another host", "h3", at1, "c2 saw " + l.hosts[2].Addr.String()},
		{"the host of the container, by another", "h2", at1, "c2 saw 10.0.0.11"},
		{"the same by IPv6", "h2", at1six, "c2 saw fd00:9::11"},
		{"a container", "c1", at1, "c2 saw 10.0.0.11"},
		{"the container itself, by another host", "c2", at1, "c2 saw 10.0.0.11"},
		{"a host's own port, by the wire", "h1", "192.168.66.12:7001", "h2 saw 192.168.66.11"},
		{"a host's own port, by the network that joins them", "h1", "10.0.0.12:7001", "timeout"},
		{"a container's address, by the same", "h1", "10.0.0.12:8080", "timeout"},
		{"a port that is not one of the hosts'", "client", "192.168.66.11:81", "refused"},
	} {
		l.expect(c.what, c.from, "tcp", c.to, c.want)
	}

	l.state(1, 2)
	l.expect("a container of the host comes first", "client", "tcp", at1, "c1 saw "+client.Addr.String())
	l.serve("h2", 80)
	l.taken = 2
	l.state(2)
	l.expect("a port that a program of the host has", "client", "tcp", netip.AddrPortFrom(l.hosts[1].Addr, 80).String(), "h2 saw "+client.Addr.String())
	l.expect("the same by another host", "client", "tcp", at1, "c2 saw "+client.Addr.String())
	l.state()
	l.expect("no container anywhere", "client", "tcp", at1, "refused")
}

// Docker on the same hosts drops what it does not know, but for what its users' chain lets through; where it leaves none, the
// interface is named.
func TestBesideDocker(t *testing.T) {
	l := newLab(t)
	dropping := func(chains string) {
		for _, h := range l.hosts[:3] {
			for _, family := range []string{"ip", "ip6"} {
				script := fmt.Sprintf("table %s filter\ndelete table %[1]s filter\ntable %[1]s filter {\n%s\n}", family, chains)
				if out, err := netdrivertest.Run(h.Path, "nft", script); err != nil {
					t.Fatalf("%v: %s", err, out)
				}
			}
		}
	}
	dropping("chain DOCKER-USER { }\nchain FORWARD { type filter hook forward priority 0; policy drop; jump DOCKER-USER; }")
	l.state(2)
	client, h1 := l.hosts[3], l.hosts[0]
	l.expect("beside docker", "client", "tcp", netip.AddrPortFrom(h1.Addr, 80).String(), "c2 saw "+client.Addr.String())
	l.expect("the same by IPv6", "client", "tcp", netip.AddrPortFrom(h1.Addr6, 80).String(), "c2 saw "+client.Addr6.String())

	dropping("chain FORWARD { type filter hook forward priority 0; policy drop; }")
	h1.Do(t, func() error {
		blocks, err := l.walls[0].Blocks(t.Context())
		if !slices.ContainsFunc(blocks, func(b firewall.Block) bool { return b.Bridge == link }) {
			t.Errorf("what drops the packets of %s: %v", link, blocks)
		}
		return err
	})
}

// Two connections from one client port reach the same container through different hosts.
func TestOneSourcePort(t *testing.T) {
	l := newLab(t)
	l.state(2)
	reuse := func(_, _ string, raw syscall.RawConn) (err error) {
		return errors.Join(raw.Control(func(fd uintptr) { err = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1) }), err)
	}
	from := net.Dialer{LocalAddr: &net.TCPAddr{IP: l.hosts[3].Addr.AsSlice(), Port: 5555}, Control: reuse, Timeout: time.Minute}
	var open []net.Conn
	for _, h := range []int{0, 2} {
		c, said := l.dial("client", "tcp", netip.AddrPortFrom(l.hosts[h].Addr, 80).String(), from)
		if c == nil {
			t.Fatalf("by host %d: %s", h+1, said)
		}
		defer c.Close()
		open = append(open, c)
	}

	for i, c := range open {
		text := fmt.Sprintf("connection %d", i)
		_, err := io.WriteString(c, text)
		got := make([]byte, len(text))
		if _, rerr := io.ReadFull(c, got); err != nil || rerr != nil || string(got) != text {
			t.Errorf("%s: %q, %v, %v", text, got, err, rerr)
		}
	}
}

func TestRepair(t *testing.T) {
	l := newLab(t)
	l.state(2)
	h, m := l.hosts[0], l.meshes[0]
	rules := func() string { // of one priority in any order
		lines := strings.Split(netdrivertest.MustRun(t, h.Path, "ip rule"), "\n")
		slices.Sort(lines)
		return strings.Join(lines, "\n")
	}
	before := rules()

	repair := func(want int) {
		t.Helper()
		h.Do(t, func() error {
			if n, err := m.Repair(t.Context()); n != want || err != nil {
				return fmt.Errorf("repaired %d, %w, want %d", n, err, want)
			}
			return nil
		})
	}
	repair(0)
	netdrivertest.MustRun(t, h.Path, "ip rule del priority 4789")
	netdrivertest.MustRun(t, h.Path, "ip route del 240.0.176.12")
	repair(2)
	if after := rules(); after != before {
		t.Errorf("repaired to\n%swas\n%s", after, before)
	}

	h.Do(t, func() error { return m.Clear(t.Context()) })
	left := rules() + netdrivertest.MustRun(t, h.Path, "ip -6 rule") + netdrivertest.MustRun(t, h.Path, "nft list ruleset")
	if strings.Contains(left, "4788:") || strings.Contains(left, "4789:") || strings.Contains(left, "mesh") {
		t.Errorf("left behind:\n%s", left)
	}
}
