package overlay

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/bridge"
	"github.com/minictl/minictl/netdriver/firewall"
	"github.com/minictl/minictl/netdriver/ipam"
	"github.com/minictl/minictl/netdriver/netdrivertest"
	"github.com/minictl/minictl/netdriver/nl"
	"github.com/minictl/minictl/testing/need"
)

// noFirewall lets the host route its bridge's subnets as they are, so that the outside sees the translated addresses.
type noFirewall struct{}

func (noFirewall) SetBridge(context.Context, firewall.Bridge) error        { return nil }
func (noFirewall) RemoveBridge(context.Context, string) error              { return nil }
func (noFirewall) SetPorts(context.Context, string, []firewall.Port) error { return nil }

func (noFirewall) EnableForwarding(ctx context.Context, ipv6 bool) error {
	return firewall.New(netdrivertest.Quiet()).EnableForwarding(ctx, ipv6) // without a record it writes no rules
}

// gatewayLab is a host whose containers have hidden gateway endpoints, and another machine on its LAN.
type gatewayLab struct {
	host, outside *node
	bridge        *bridge.Driver
	overlay       netdriver.Network
	gateway       netdriver.Network
}

// hiddenContainer is a container of a gatewayLab.
type hiddenContainer struct {
	netdriver.Sandbox
	own, gateway netdriver.Endpoint
}

func newGatewayLab(t *testing.T) *gatewayLab {
	t.Helper()
	l := &gatewayLab{overlay: dualNetwork(0)}
	l.host, l.outside = nodes(t)
	l.bridge = bridge.New(bridge.Config{Log: netdrivertest.Quiet(), Firewall: noFirewall{}})
	l.gateway = netdriver.Network{
		ID: netdriver.NetworkID(strings.Repeat("9", 64)), Name: "gateway", Driver: netdriver.TypeBridge,
		Options: map[string]string{bridge.OptionName: "gateway", bridge.OptionICC: "false"},
		Subnets: []netdriver.Subnet{
			{Prefix: netip.MustParsePrefix("172.18.0.0/16"), Gateway: netip.MustParseAddr("172.18.0.1")},
			{Prefix: netip.MustParsePrefix("fd00:18::/64"), Gateway: netip.MustParseAddr("fd00:18::1")},
		},
	}
	netdrivertest.MustRun(t, l.outside.Path, "ip route add 172.18.0.0/16 via "+l.host.Addr.String())
	netdrivertest.MustRun(t, l.outside.Path, "ip route add fd00:18::/64 via "+l.host.Addr6.String())
	return l
}

// add makes a container whose addresses end in last on the overlay, and in 100+last on the bridge.
func (l *gatewayLab) add(t *testing.T, last byte) hiddenContainer {
	t.Helper()
	c := hiddenContainer{Sandbox: l.host.sandbox(t, fmt.Sprint("c", last)), own: dualEndpoint(last, "eth0")}
	c.own.Gateway, c.own.Gateway6 = addr(1), addr6(1)

	outer := netip.AddrFrom4([4]byte{172, 18, 0, 100 + last})
	c.gateway = netdriver.Endpoint{
		ID: testEndpoint(100+last, "").ID, Interface: fmt.Sprint("gw", last), MAC: ipam.MAC(outer),
		Address: netip.PrefixFrom(outer, 16), Address6: netip.MustParsePrefix(fmt.Sprintf("fd00:18::%d/64", 100+last)),
	}
	l.join(t, c)
	return c
}

// join creates or repairs both endpoints of a container, as the daemon does.
func (l *gatewayLab) join(t *testing.T, c hiddenContainer) {
	t.Helper()
	l.host.Do(t, func() error {
		if _, err := l.host.driver.Join(t.Context(), l.overlay, c.own, c.Sandbox); err != nil {
			return err
		}
		// A new namespace inherits such settings from the machine's first one.
		netdrivertest.MustRun(t, l.host.driver.file(l.overlay.ID), "sysctl -w net.ipv4.conf.all.arp_filter=1 net.ipv4.conf.all.rp_filter=1")
		sandbox, err := l.host.driver.GatewaySandbox(l.overlay.ID)
		if err != nil {
			return err
		}
		if _, err := l.bridge.Join(t.Context(), l.gateway, c.gateway, sandbox); err != nil {
			return err
		}

		c.gateway.Gateway, c.gateway.Gateway6 = l.gateway.Subnets[0].Gateway, l.gateway.Subnets[1].Gateway
		return l.host.driver.SetGateway(l.overlay.ID, c.Sandbox, c.gateway)
	})
}

// flow is traffic from a client to a server, which sits in the namespace to.
type flow struct {
	name         string
	from, to     string
	dialed       netip.Addr // the server's address, as the client knows it
	listens      netip.Addr // as the server knows it
	clientSeenAs netip.Addr
}

// flows returns the ways between a container and the world, in both families.
func (l *gatewayLab) flows(c hiddenContainer) (all []flow) {
	for i, outside := range []netip.Addr{l.outside.Addr, l.outside.Addr6} {
		own, outer := c.own.Addresses()[i].Addr(), c.gateway.Addresses()[i].Addr()
		gateway, host := c.own.Gateways()[i], l.gateway.Subnets[i].Gateway
		all = append(all,
			flow{"to " + outside.String(), c.Path, l.outside.Path, outside, outside, outer},
			flow{"from " + outside.String(), l.outside.Path, c.Path, outer, own, outside},
			flow{"to the gateway " + gateway.String(), c.Path, l.host.Path, gateway, host, outer},
			flow{"from the host " + host.String(), l.host.Path, c.Path, outer, own, gateway})
	}
	return all
}

func randomBytes(n int) []byte {
	data := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data) // it never fails
	return data
}

// dial opens the client's socket.
func (f flow) dial(t *testing.T, protocol string, port uint16) (conn net.Conn) {
	t.Helper()
	err := nl.Enter(f.from, func() (err error) {
		conn, err = net.DialTimeout(protocol, netip.AddrPortFrom(f.dialed, port).String(), time.Minute)
		return err
	})
	if err != nil {
		t.Fatalf("%s: %v", f.name, err)
	}
	t.Cleanup(func() { conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	return conn
}

func (f flow) checkClient(t *testing.T, seen net.Addr) {
	t.Helper()
	if got := netip.MustParseAddrPort(seen.String()).Addr(); got != f.clientSeenAs {
		t.Errorf("%s: the server sees the client as %s, want %s", f.name, got, f.clientSeenAs)
	}
}

// checkTCP sends a megabyte.
func (f flow) checkTCP(t *testing.T) {
	t.Helper()
	var listener *net.TCPListener
	err := nl.Enter(f.to, func() (err error) {
		listener, err = net.ListenTCP("tcp", &net.TCPAddr{IP: f.listens.AsSlice()})
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()

	client := f.dial(t, "tcp", netip.MustParseAddrPort(listener.Addr().String()).Port())
	sent := randomBytes(1 << 20)
	go func() {
		defer client.Close()
		_, _ = client.Write(sent) // the server notices what is missing
	}()

	server, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	f.checkClient(t, server.RemoteAddr())

	_ = server.SetDeadline(time.Now().Add(time.Minute))
	if got, err := io.ReadAll(server); err != nil || !bytes.Equal(got, sent) {
		t.Errorf("%s: %d of %d bytes arrive over TCP: %v", f.name, len(got), len(sent), err)
	}
}

// checkUDP sends a datagram of each size, and then one to the closed port. prepare, if not nil, sets options of the client's socket.
func (f flow) checkUDP(t *testing.T, prepare func(fd int) error, sizes ...int) {
	t.Helper()
	var server *net.UDPConn
	err := nl.Enter(f.to, func() (err error) {
		server, err = net.ListenUDP("udp", &net.UDPAddr{IP: f.listens.AsSlice()})
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()

	client := f.dial(t, "udp", netip.MustParseAddrPort(server.LocalAddr().String()).Port())
	if prepare != nil {
		raw, _ := client.(syscall.Conn).SyscallConn()
		_ = raw.Control(func(fd uintptr) { err = prepare(int(fd)) })
		if err != nil {
			t.Fatal(err)
		}
	}

	_ = server.SetDeadline(time.Now().Add(time.Minute))
	got := make([]byte, 1<<16)
	for _, size := range sizes {
		sent := randomBytes(size)
		_, writeErr := client.Write(sent)
		n, from, err := server.ReadFrom(got)
		if err != nil || !bytes.Equal(got[:n], sent) {
			t.Fatalf("%s: a datagram of %d bytes is lost: %v", f.name, size, errors.Join(writeErr, err))
		}
		f.checkClient(t, from)
	}

	// The client's kernel finds the socket only if the header that the ICMP error quotes is translated too.
	closePort(t, server)
	_, _ = client.Write([]byte("x"))
	if _, err := client.Read(got); !errors.Is(err, unix.ECONNREFUSED) {
		t.Errorf("%s: a datagram to a closed port gets %v, want a refusal", f.name, err)
	}
}

// closePort connects a socket to itself, so that its port refuses all others. Closing the socket would not do: a process that another
// test is starting has a copy of it until its exec.
func closePort(t *testing.T, server *net.UDPConn) {
	t.Helper()
	raw, err := server.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	_ = raw.Control(func(fd uintptr) {
		var own unix.Sockaddr
		if own, err = unix.Getsockname(int(fd)); err == nil {
			err = unix.Connect(int(fd), own)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
}

// learnPathMTU lets the outside hear of the container's MTU, where the host has to report it.
func (l *gatewayLab) learnPathMTU(c hiddenContainer) {
	for _, p := range c.gateway.Addresses() {
		_, _ = netdrivertest.Run(l.outside.Path, "busybox", "ping", "-c", "2", "-i", "0.2", "-W", "1", "-s", "1440", p.Addr().String())
	}
}

func TestHiddenGatewayTranslates(t *testing.T) {
	t.Parallel()
	need.Program(t, "ethtool")
	l := newGatewayLab(t)
	l.add(t, 2) // its interface must not answer for the next one's address
	c := l.add(t, 3)
	for _, path := range []string{l.host.Path, l.outside.Path, c.Path} {
		netdrivertest.MustRun(t, path, "sysctl -w net.ipv4.icmp_ratelimit=0 net.ipv6.icmp.ratelimit=0")
	}
	l.learnPathMTU(c)

	// A checksum is either completed after the translation, or before it. With offloads on all the way, nobody verifies it.
	for _, withoutOffload := range []string{l.host.Path, l.outside.Path, c.Path} {
		netdrivertest.MustRun(t, withoutOffload, "ethtool -K eth0 tx off")
		for _, f := range l.flows(c) {
			f.checkTCP(t)
			f.checkUDP(t, nil, 0, 1, 1400, 1450, 9000)
			if !netdrivertest.Reaches(f.from, f.dialed, true) {
				t.Errorf("%s: a ping is not answered", f.name)
			}
		}
	}

	for _, f := range l.flows(c) {
		if f.dialed.Is4() {
			noOperations := string([]byte{1, 1, 1, 1})
			f.checkUDP(t, func(fd int) error { return unix.SetsockoptString(fd, unix.IPPROTO_IP, unix.IP_OPTIONS, noOperations) }, 100)
			f.checkUDP(t, func(fd int) error { return unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_NO_CHECK, 1) }, 100)
		} else {
			padding := string([]byte{0, 0, 1, 4, 0, 0, 0, 0})
			f.checkUDP(t, func(fd int) error { return unix.SetsockoptString(fd, unix.IPPROTO_IPV6, unix.IPV6_DSTOPTS, padding) }, 100, 9000)
		}
	}

	received, err := l.host.driver.Received(l.overlay.ID, c.Sandbox)
	if megabytes := received.Bytes >> 20; err != nil || megabytes != 12 {
		t.Errorf("the container has received %d MB, want the 12 that were sent to it: %v", megabytes, err)
	}
}

func TestHiddenGatewayIsolates(t *testing.T) {
	t.Parallel()
	l := newGatewayLab(t)
	l.overlay.Options = map[string]string{"io.minictl.port_security": "false"}
	netdrivertest.MustRun(t, l.host.Path, "sysctl -w net.ipv4.ip_forward=1")
	one, two := l.add(t, 2), l.add(t, 3)
	reach(t, one.Path, 3, true)

	// The host cannot route into the overlay.
	netdrivertest.MustRun(t, l.host.Path, "ip route add 10.0.0.0/24 via "+one.gateway.Address.Addr().String())
	reach(t, l.host.Path, 2, false)
	reach(t, l.host.Path, 3, false)

	// Not even without port security can a container send to the outside as another.
	echoRequests := func() string {
		return netdrivertest.MustRun(t, l.outside.Path, "grep Icmp: /proc/net/snmp")
	}
	before := echoRequests()
	for _, forged := range []netip.Addr{two.own.Address.Addr(), two.gateway.Address.Addr(), one.gateway.Address.Addr()} {
		netdrivertest.MustRun(t, one.Path, "ip address add "+forged.String()+" dev lo")
		_, _ = netdrivertest.Run(one.Path, "busybox", "ping", "-c", "1", "-W", "1", "-I", forged.String(), l.outside.Addr.String())
	}
	if after := echoRequests(); after != before {
		t.Errorf("a forged packet has left the host:\n%s%s", before, after)
	}
}

func TestHiddenGatewayIsRepairedAndRemoved(t *testing.T) {
	t.Parallel()
	l := newGatewayLab(t)
	c := l.add(t, 2)
	namespace := l.host.driver.file(l.overlay.ID)
	repair := func() (drift map[string]int) {
		l.host.Do(t, func() (err error) {
			drift, err = l.host.driver.Repair(t.Context())
			return err
		})
		return drift
	}
	checkOutside := func(when string, want bool) {
		t.Helper()
		if got := netdrivertest.Reaches(c.Path, l.outside.Addr, want); got != want {
			t.Fatalf("%s, the container reaches the outside: %v, want %v", when, got, want)
		}
	}

	c.own.Unchanged, c.gateway.Unchanged = true, true
	l.host.restart(t)
	checkOutside("without a daemon", true)
	l.join(t, c)
	if drift := repair(); drift["link"] != 0 {
		t.Errorf("a restarted daemon finds drift: %v", drift)
	}

	for _, damage := range []struct{ path, command string }{
		{namespace, "tc qdisc delete dev gw2 clsact"},
		{c.Path, "ip link delete eth0"},
	} {
		netdrivertest.MustRun(t, damage.path, damage.command)
		checkOutside("after "+damage.command, false)
		if drift := repair(); drift["link"] != 1 {
			t.Errorf("after %s, the drift is %v", damage.command, drift)
		}
		checkOutside("after the repair of "+damage.command, true)
	}

	netdrivertest.MustRun(t, namespace, "ip link delete gw2")
	l.join(t, c) // the bridge's repair
	checkOutside("with a new gateway link", true)

	l.host.Do(t, func() error { return l.host.driver.RemoveGateway(l.overlay.ID, c.gateway.ID) })
	checkOutside("after RemoveGateway", false)
	if routes := netdrivertest.Listing(t, l.host.Path); strings.Contains(routes, "172.18.0.102 dev") {
		t.Errorf("a route to the endpoint is left:\n%s", routes)
	}
}

func TestRoutesFitTheGatewayBridge(t *testing.T) {
	t.Parallel()
	l := newGatewayLab(t)
	c := l.add(t, 2)

	for _, step := range []struct {
		pathMTU int
		limited bool
	}{{9000, true}, {1500, false}} {
		netdrivertest.MustRun(t, l.host.Path, fmt.Sprint("ip link set eth0 mtu ", step.pathMTU))
		l.host.setDataPath(t, 4789, step.pathMTU)
		for _, to := range append(c.own.Gateways(), l.outside.Addr, l.outside.Addr6) {
			route := netdrivertest.MustRun(t, c.Path, "ip route get "+to.String())
			if strings.Contains(strings.Replace(route, "lock ", "", 1), "mtu 1500") != step.limited {
				t.Errorf("with an MTU of %d between the hosts, the route is %q", step.pathMTU, route)
			}
		}
	}
}

// A deletion takes tens of milliseconds, which the network's other containers must not wait for.
func TestDeleteGatewayTakesNoLock(t *testing.T) {
	t.Parallel()
	l := newGatewayLab(t)
	c := l.add(t, 2)

	nw := l.host.driver.acquire(l.overlay.ID)
	for range 2 { // the second finds nothing
		l.host.Do(t, func() error { return l.host.driver.DeleteGateway(l.overlay.ID, c.gateway) })
	}
	nw.mu.Unlock()

	if links := netdrivertest.MustRun(t, l.host.driver.file(l.overlay.ID), "ip -br link"); strings.Contains(links, c.gateway.Interface) {
		t.Errorf("the interface is left:\n%s", links)
	}
	l.host.Do(t, func() error { return l.host.driver.RemoveGateway(l.overlay.ID, c.gateway.ID) })
}
