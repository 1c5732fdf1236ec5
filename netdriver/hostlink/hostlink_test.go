package hostlink

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cilium/ebpf/features"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/bridge"
	"github.com/minictl/minictl/netdriver/fastpath"
	"github.com/minictl/minictl/netdriver/firewall"
	"github.com/minictl/minictl/netdriver/ipam"
	"github.com/minictl/minictl/netdriver/netdrivertest"
	"github.com/minictl/minictl/netdriver/nl"
	"github.com/minictl/minictl/netdriver/overlay"
	"github.com/minictl/minictl/runtime/wait"
	"github.com/minictl/minictl/testing/need"
)

// lab is a host with the real drivers and firewall, and another machine on its LAN.
type lab struct {
	t             *testing.T
	dir           string
	host, outside netdrivertest.Host
	firewall      *firewall.Firewall
	overlay       *overlay.Driver
	bridge        *bridge.Driver
	link          *Host
	gateway       netdriver.Network
	networks      map[int]*Network
}

func subnets(v4, v6 string) []netdriver.Subnet {
	four, six := netip.MustParsePrefix(v4), netip.MustParsePrefix(v6)
	return []netdriver.Subnet{{Prefix: four, Gateway: four.Addr().Next()}, {Prefix: six, Gateway: six.Addr().Next()}}
}

func newLab(t *testing.T) *lab {
	t.Helper()
	hosts, log := netdrivertest.Hosts(t, 2), netdrivertest.Quiet()
	l := &lab{t: t, dir: netdrivertest.Dir(t), host: hosts[0], outside: hosts[1], firewall: firewall.New(log), networks: map[int]*Network{}}
	t.Cleanup(func() { _ = l.firewall.Close() })
	l.firewall.ObeyHostFirewall(true)
	l.overlay = overlay.New(overlay.Config{Log: log, NetnsDir: l.dir})
	l.bridge = bridge.New(bridge.Config{Log: log, Firewall: l.firewall})
	l.link = New(Config{Firewall: l.firewall, Namespace: l.overlay.Namespace})
	l.gateway = netdriver.Network{
		ID: netdriver.NetworkID(strings.Repeat("9", 64)), Name: "gateway", Driver: netdriver.TypeBridge,
		Options: map[string]string{bridge.OptionName: "gateway", bridge.OptionICC: "false"},
		Subnets: subnets("172.18.0.0/16", "fd00:18::/64"),
	}

	netdrivertest.MustRun(t, l.host.Path, "sysctl -w net.ipv4.conf.all.rp_filter=1")
	netdrivertest.MustRun(t, l.outside.Path, "ip route add 10.7.0.0/16 via "+l.host.Addr.String())
	netdrivertest.MustRun(t, l.outside.Path, "ip route add fd00:7::/32 via "+l.host.Addr6.String())
	return l
}

// network returns the overlay 10.7.n.0/24 and fd00:7:n::/64.
func (l *lab) network(n int) *Network {
	if l.networks[n] == nil {
		l.networks[n] = &Network{Network: netdriver.Network{
			ID: netdriver.NetworkID(strings.Repeat(fmt.Sprint(n), 64)), Name: fmt.Sprint("net", n), Driver: netdriver.TypeOverlay,
			VNI: uint32(4096 + n), Subnets: subnets(fmt.Sprintf("10.7.%d.0/24", n), fmt.Sprintf("fd00:7:%d::/64", n)),
		}}
	}
	return l.networks[n]
}

// addresses returns those on network n that end in last.
func addresses(n, last int) []netip.Addr {
	return []netip.Addr{netip.MustParseAddr(fmt.Sprintf("10.7.%d.%d", n, last)), netip.MustParseAddr(fmt.Sprintf("fd00:7:%d::%d", n, last))}
}

// container returns the path of a new container whose addresses end in last. Its first network, unless that is internal, carries
// its hidden endpoint.
func (l *lab) container(last int, ports []netdriver.PortMapping, networks ...int) string {
	l.t.Helper()
	sb := netdrivertest.NewSandbox(l.t, l.dir, fmt.Sprint("c", last))
	for i, number := range networks {
		n, own := l.network(number), addresses(number, last)
		e := Endpoint{Endpoint: netdriver.Endpoint{
			ID: netdriver.EndpointID(strings.Repeat(fmt.Sprintf("%d%03d", number, last), 16)), Interface: fmt.Sprint("eth", i),
			Address: netip.PrefixFrom(own[0], 24), Address6: netip.PrefixFrom(own[1], 64), MAC: ipam.MAC(own[0]),
		}}
		isCarrier := i == 0 && !n.Internal
		if isCarrier {
			e.Gateway, e.Gateway6 = n.Subnets[0].Gateway, n.Subnets[1].Gateway
		}

		l.host.Do(l.t, func() error {
			_, err := l.overlay.Join(l.t.Context(), n.Network, e.Endpoint, sb)
			if err == nil && isCarrier {
				e.Hidden, err = l.joinHidden(n.ID, sb, last, ports)
			}
			return err
		})
		n.Endpoints = append(n.Endpoints, e)
	}
	return sb.Path
}

func (l *lab) joinHidden(id netdriver.NetworkID, sb netdriver.Sandbox, last int, ports []netdriver.PortMapping) (netdriver.Endpoint, error) {
	address := netip.MustParsePrefix(fmt.Sprintf("172.18.0.%d/16", last))
	e := netdriver.Endpoint{
		ID: netdriver.EndpointID(strings.Repeat(fmt.Sprintf("a%03d", last), 16)), Interface: fmt.Sprint("gw", last), Ports: ports,
		Address: address, Address6: netip.MustParsePrefix(fmt.Sprintf("fd00:18::%d/64", last)), MAC: ipam.MAC(address.Addr()),
	}
	namespace, err := l.overlay.GatewaySandbox(id)
	if err == nil {
		_, err = l.bridge.Join(l.t.Context(), l.gateway, e, namespace)
	}
	e.Gateway, e.Gateway6 = l.gateway.Subnets[0].Gateway, l.gateway.Subnets[1].Gateway
	return e, errors.Join(err, l.overlay.SetGateway(id, sb, e))
}

// set puts the host on some networks.
func (l *lab) set(networks ...int) (conflicts []Conflict) {
	l.t.Helper()
	spec := Spec{Reserved: []netip.Prefix{netip.MustParsePrefix("10.7.8.53/32")}}
	for _, n := range networks {
		spec.Networks = append(spec.Networks, *l.network(n))
	}
	l.host.Do(l.t, func() (err error) {
		conflicts, err = l.link.Set(l.t.Context(), spec)
		return errors.Join(err, l.link.EndStaleFlows(l.t.Context()))
	})
	return conflicts
}

// serve answers with the client's address over TCP and UDP, until the test ends. An invalid address means all.
func (l *lab) serve(path string, at netip.Addr, port uint16) {
	l.t.Helper()
	address := fmt.Sprint(":", port)
	if at.IsValid() {
		address = netip.AddrPortFrom(at, port).String()
	}

	var stream net.Listener
	var datagrams net.PacketConn
	err := nl.Enter(path, func() (err error) {
		if stream, err = net.Listen("tcp", address); err == nil {
			datagrams, err = net.ListenPacket("udp", address)
		}
		return err
	})
	if err != nil {
		l.t.Fatal(err)
	}
	l.t.Cleanup(func() { _ = errors.Join(stream.Close(), datagrams.Close()) })

	seen := func(a net.Addr) []byte { return []byte(netip.MustParseAddrPort(a.String()).Addr().String()) }
	go func() {
		for c, err := stream.Accept(); err == nil; c, err = stream.Accept() {
			_, _ = c.Write(seen(c.RemoteAddr()))
			_ = c.Close()
		}
	}()
	go func() {
		buf := make([]byte, 1)
		for _, from, err := datagrams.ReadFrom(buf); err == nil; _, from, err = datagrams.ReadFrom(buf) {
			_, _ = datagrams.WriteTo(seen(from), from)
		}
	}()
}

// How long a test waits for an answer that must come, and for one that must not.
const patience, silence = time.Minute, 100 * time.Millisecond

func dial(path, protocol string, to netip.Addr, port uint16, timeout time.Duration) (c net.Conn, err error) {
	err = nl.Enter(path, func() error {
		c, err = net.DialTimeout(protocol, netip.AddrPortFrom(to, port).String(), timeout)
		return err
	})
	return c, err
}

func exchange(c net.Conn, timeout time.Duration) (string, error) {
	_ = c.SetDeadline(time.Now().Add(timeout))
	if _, isUDP := c.(*net.UDPConn); isUDP {
		_, _ = c.Write([]byte("?"))
	}
	buf := make([]byte, 64)
	n, err := c.Read(buf)
	return string(buf[:n]), err
}

func ask(path, protocol string, to netip.Addr, port uint16, timeout time.Duration) (string, error) {
	c, err := dial(path, protocol, to, port, timeout)
	if err != nil {
		return "", err
	}
	defer c.Close()
	return exchange(c, timeout)
}

// wantSeenAs checks, for each family and protocol, the address that a server sees for the client in the namespace from.
func (l *lab) wantSeenAs(what, from string, to []netip.Addr, port uint16, want []netip.Addr) {
	l.t.Helper()
	for i, address := range to {
		for _, protocol := range []string{"tcp", "udp"} {
			if got, err := ask(from, protocol, address, port, patience); got != want[i].String() {
				l.t.Fatalf("%s, %s to %s port %d: seen as %q, want %s: %v", what, protocol, address, port, got, want[i], err)
			}
		}
	}
}

func (l *lab) wantClosed(what, from string, to []netip.Addr, port uint16) {
	l.t.Helper()
	var wg sync.WaitGroup
	for _, address := range to {
		for _, protocol := range []string{"tcp", "udp"} {
			wg.Go(func() {
				if got, err := ask(from, protocol, address, port, silence); err == nil {
					l.t.Errorf("%s reaches %s %s port %d, as %s", what, address, protocol, port, got)
				}
			})
		}
	}
	wg.Wait()
}

// portsOn publishes port 80 as 8080 on some addresses.
func portsOn(addresses ...netip.Addr) (ports []netdriver.PortMapping) {
	for _, a := range addresses {
		for _, protocol := range []string{"tcp", "udp"} {
			ports = append(ports, netdriver.PortMapping{Proto: protocol, HostIP: a, HostPort: 8080, ContainerPort: 80})
		}
	}
	return ports
}

func TestHostIsOnTheNetwork(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	l.network(3).Internal = true
	app := l.container(2, portsOn(addresses(1, 1)...), 1)
	both := l.container(3, nil, 2, 1)
	inside := l.container(4, nil, 3)
	stranger := l.container(5, nil, 4)
	l.set(1, 2, 3, 4)

	l.serve(l.host.Path, netip.Addr{}, 5000)
	for _, c := range []struct {
		name, path    string
		network, last int
	}{{"the default route's network", app, 1, 2}, {"a second network", both, 1, 3}, {"an internal network", inside, 3, 4}} {
		own, gateway, port := addresses(c.network, c.last), addresses(c.network, 1), uint16(5000+c.last)
		for i := range own {
			l.serve(c.path, own[i], 80)
			l.serve(l.host.Path, gateway[i], port)
		}

		l.wantSeenAs("the host on "+c.name, l.host.Path, own, 80, gateway)
		if l.network(c.network).Internal { // such as the cluster's ports and the proxy
			l.wantClosed(c.name, c.path, gateway, 5000)
		} else {
			l.wantSeenAs("a program on all addresses, from "+c.name, c.path, gateway, 5000, own)
		}
		l.wantSeenAs("a program on the gateway, from "+c.name, c.path, gateway, port, own)
		for name, path := range map[string]string{"another network": stranger, "another machine": l.outside.Path} {
			l.wantClosed(name, path, own, 80)
			l.wantClosed(name, path, gateway, port)
		}
	}

	gateway := addresses(1, 1)
	for _, from := range []string{l.host.Path, app, both} {
		l.wantSeenAs("a port on the gateway", from, gateway, 8080, gateway)
	}
	l.wantClosed("another network", stranger, gateway, 8080)
	l.wantClosed("another machine", l.outside.Path, gateway, 8080)
	l.wantSeenAs("the outside's way to the host", l.outside.Path, []netip.Addr{l.host.Addr}, 5000, []netip.Addr{l.outside.Addr})

	// A container of an internal network gets no further than the gateway, even with a route.
	if !netdrivertest.Ping(inside, addresses(3, 1)[0]) {
		t.Error("an internal network cannot ping its gateway")
	}
	l.serve(l.outside.Path, netip.Addr{}, 80)
	netdrivertest.MustRun(t, inside, "ip route add default via 10.7.3.1")
	l.wantClosed("an internal network", inside, []netip.Addr{l.outside.Addr, addresses(1, 2)[0]}, 80)
	l.wantClosed("an internal network", inside, []netip.Addr{l.host.Addr, gateway[0]}, 5000)

	l.serve(l.host.Path, l.gateway.Subnets[0].Gateway, 6000)
	l.wantSeenAs("a program on the gateway bridge", app, gateway[:1], 6000, []netip.Addr{netip.MustParseAddr("172.18.0.2")})

	l.host.Do(t, func() error {
		wrong, err := l.firewall.Repair(t.Context())
		if wrong != "" {
			t.Errorf("the rules differ from what was written: %s", wrong)
		}
		return err
	})
	netdrivertest.MustRun(t, l.host.Path, "nft list ruleset")
}

// The fast path's classifier sees a container's packets before the ones that lead to the host.
func TestWithTheFastPath(t *testing.T) {
	t.Parallel()
	if version, err := features.LinuxVersionCode(); err == nil && version < fastpath.OldestLinux {
		need.Missing(t, "needs Linux 5.13 or newer, for the fast path")
	}
	l := newLab(t)
	l.host.Do(t, func() error {
		return l.overlay.SetDataPath(t.Context(), netdriver.DataPath{Addr: l.host.Addr, Port: 4789, MTU: 1500})
	})
	c := l.container(2, nil, 1, 2)
	l.serve(c, netip.Addr{}, 80)
	l.serve(l.host.Path, netip.Addr{}, 5000)
	l.set(1, 2)

	reported := wait.NewWakeup()
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		defer reported.Send() // in case the namespace cannot be entered
		_ = nl.Enter(l.host.Path, func() error {
			l.overlay.RunFastPath(t.Context(), func(fastpath.State) { reported.Send() })
			return nil
		})
	})
	<-reported

	for n, network := range l.networks {
		filters := netdrivertest.MustRun(t, l.overlay.Namespace(network.ID), fmt.Sprintf("tc filter show dev veth%[1]d002%[1]d00 ingress", n))
		if !strings.Contains(filters, "fast path") {
			t.Fatalf("network %d lacks the fast path:\n%s", n, filters)
		}
		l.wantSeenAs("the host", l.host.Path, addresses(n, 2), 80, addresses(n, 1))
		l.wantSeenAs("the container", c, addresses(n, 1), 5000, addresses(n, 2))
	}
}

func TestRepairAndRemoval(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	c := l.container(2, nil, 1, 2)
	l.serve(c, netip.Addr{}, 80)
	l.serve(l.host.Path, netip.Addr{}, 5000)
	namespace := l.overlay.Namespace(l.network(2).ID)
	listing := func() string {
		return netdrivertest.MustRun(t, l.host.Path, "ip -br link") + netdrivertest.MustRun(t, l.host.Path, "ip route") +
			netdrivertest.MustRun(t, l.host.Path, "nft -s list ruleset") + netdrivertest.MustRun(t, namespace, "tc filter show dev veth2002200 ingress")
	}
	before := listing()

	// A connection from before the host was on the network, as at an upgrade.
	early, err := dial(c, "udp", addresses(1, 1)[0], 5000, patience)
	if err != nil {
		t.Fatal(err)
	}
	defer early.Close()
	if _, err := exchange(early, patience); err != nil {
		t.Fatal(err)
	}

	l.set(1, 2)
	if _, err := exchange(early, patience); err != nil {
		t.Errorf("an earlier connection to the host: %v", err)
	}
	for _, damage := range []struct{ path, command string }{
		{l.host.Path, "ip link delete mini_host"},
		{l.host.Path, "ip link set mini_host down"},
		{l.host.Path, "ip link delete mh-222222222222"},
		{l.host.Path, "ip link set mh-222222222222 down"},
		{namespace, "tc qdisc delete dev host0 clsact"},
	} {
		netdrivertest.MustRun(t, damage.path, damage.command)
		l.link = New(l.link.cfg) // as after a restart
		l.set(1, 2)
		for n := range l.networks {
			l.wantSeenAs("after "+damage.command, l.host.Path, addresses(n, 2), 80, addresses(n, 1))
		}
	}

	l.set()
	if after := listing(); after != before {
		t.Errorf("something is left:\n%s\nwant:\n%s", after, before)
	}

	l.set(1, 2)
	l.host.Do(t, Prune)
	if links := netdrivertest.MustRun(t, l.host.Path, "ip -br link"); strings.Contains(links, gatewayDevice) || strings.Contains(links, vethPrefix) {
		t.Errorf("Prune has left a device:\n%s", links)
	}
}

// A flow of datagrams must not go on to the hidden address, which another network's container may get.
func TestFlowFollowsTheAddress(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	l.serve(l.container(2, nil, 1), netip.Addr{}, 80)
	l.set(1)
	flow, err := dial(l.host.Path, "udp", addresses(1, 2)[0], 80, patience)
	if err != nil {
		t.Fatal(err)
	}
	defer flow.Close()
	if _, err := exchange(flow, patience); err != nil {
		t.Fatal(err)
	}

	// Without any route, the socket could not send at all.
	netdrivertest.MustRun(t, l.host.Path, "ip route add default via "+l.outside.Addr.String())
	l.network(1).Endpoints = nil
	l.set(1)
	if got, err := exchange(flow, silence); err == nil {
		t.Errorf("the flow still reaches the container, as %s", got)
	}
}

// A client's first SYN leaves by the default route. Its next one must reach the container, which has started meanwhile.
func TestConnectionBegunBeforeTheContainer(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	l.serve(l.container(2, nil, 1, 2), netip.Addr{}, 80)
	netdrivertest.MustRun(t, l.host.Path, "ip route add default via "+l.outside.Addr.String())
	netdrivertest.MustRun(t, l.outside.Path, "sysctl -w net.ipv4.ip_forward=0") // so it drops the SYN without an answer

	var sockets []unix.PollFd
	for _, network := range []int{1, 2} {
		l.host.Do(t, func() error {
			fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
			if err != nil {
				return err
			}
			t.Cleanup(func() { _ = unix.Close(fd) })
			sockets = append(sockets, unix.PollFd{Fd: int32(fd), Events: unix.POLLIN})
			if err := unix.Connect(fd, &unix.SockaddrInet4{Addr: addresses(network, 2)[0].As4(), Port: 80}); !errors.Is(err, unix.EINPROGRESS) {
				return fmt.Errorf("connect: %w", err)
			}
			return nil
		})
	}

	l.set(1, 2)
	for i, s := range sockets {
		var err error = unix.EINTR
		for errors.Is(err, unix.EINTR) {
			_, err = unix.Poll([]unix.PollFd{s}, int(patience.Milliseconds()))
		}
		if _, err := unix.Read(int(s.Fd), make([]byte, 64)); err != nil {
			t.Errorf("the connection to network %d: %v", i+1, err)
		}
	}
}

// CNI's portmap, Podman and Docker translate their ports at the priority dstnat, and firewalld 10 later.
func TestPortsOfOtherPrograms(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	c := l.container(2, nil, 1)
	l.set(1)
	l.serve(l.host.Path, netip.Addr{}, 5000)

	netdrivertest.MustRun(t, l.host.Path, "nft add table ip other")
	for port, priority := range map[uint16]string{6000: "dstnat", 6010: "dstnat + 10"} {
		netdrivertest.MustRun(t, l.host.Path, fmt.Sprintf("nft add chain ip other c%d { type nat hook prerouting priority %s ; }", port, priority))
		netdrivertest.MustRun(t, l.host.Path, fmt.Sprintf("nft add rule ip other c%[1]d meta l4proto { tcp, udp } th dport %[1]d redirect to 5000", port))
		l.wantSeenAs("a port translated at "+priority, c, addresses(1, 1)[:1], port, []netip.Addr{netip.MustParseAddr("172.18.0.2")})
	}
}

func TestNoDeviceBeforeItsRules(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	l.serve(l.container(2, nil, 1, 2), netip.Addr{}, 80)

	l.firewall.Hold()
	l.set(1, 2)
	if links := netdrivertest.MustRun(t, l.host.Path, "ip -br link"); strings.Contains(links, gatewayDevice) || strings.Contains(links, vethPrefix) {
		t.Errorf("a device exists while the firewall is held:\n%s", links)
	}
	l.host.Do(t, func() error { return l.firewall.Sync(t.Context()) })
	l.set(1, 2)

	// A restarted daemon keeps what the earlier one has set up.
	l.firewall.Hold()
	l.set(1, 2)
	l.host.Do(t, func() error { return l.firewall.Sync(t.Context()) })
	for n := range l.networks {
		l.wantSeenAs("after a restart", l.host.Path, addresses(n, 2), 80, addresses(n, 1))
	}
}

func TestHostKeepsItsLANs(t *testing.T) {
	t.Parallel()
	l := newLab(t)
	l.network(2).Subnets = l.network(1).Subnets
	l.network(6).Subnets = subnets("10.8.6.0/24", "fd00:7:6::/64")
	l.set(1, 3) // a route may come later than the network
	for _, command := range []string{
		"ip address add 10.7.3.9/24 dev eth0",
		"ip route add 10.7.4.128/25 dev eth0 table 52",
		"ip route add fd00:7:5::/64 dev eth0",
		"ip route add 10.8.0.0/16 via " + l.outside.Addr.String(),
		"ip route add 0.0.0.0/1 dev eth0",
		"ip route add unreachable 10.0.0.0/8",
	} {
		netdrivertest.MustRun(t, l.host.Path, command)
	}

	var got []string
	for _, c := range l.set(1, 2, 3, 4, 5, 6, 7, 8) {
		got = append(got, c.Network+" "+c.Route.String())
	}
	want := []string{"net2 10.7.1.0/24", "net3 10.7.3.0/24", "net4 10.7.4.128/25", "net5 fd00:7:5::/64", "net6 10.8.0.0/16", "net8 10.7.8.53/32"}
	if !slices.Equal(got, want) {
		t.Errorf("conflicts: %q, want %q", got, want)
	}

	held := strings.Fields(netdrivertest.MustRun(t, l.host.Path, "ip -4 -br address show mini_host"))[2:]
	if want := []string{"10.7.1.1/32", "10.7.7.1/32"}; !slices.Equal(held, want) {
		t.Errorf("the host has %q, want %q", held, want)
	}
}
