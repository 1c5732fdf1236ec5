package nl_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/netdriver/netdrivertest"
	"github.com/minictl/minictl/netdriver/nl"
	"github.com/minictl/minictl/testing/need"
)

// inode identifies the calling thread's namespace.
func inode(t *testing.T) uint64 {
	var st unix.Stat_t
	if err := unix.Stat(nl.Self, &st); err != nil {
		t.Error(err)
	}
	return st.Ino
}

// TestThreadsStayHome enters a namespace many times, also when it fails inside, and looks at every thread it meets.
func TestThreadsStayHome(t *testing.T) {
	need.Root(t)
	s := netdrivertest.NewSandbox(t, netdrivertest.Dir(t), "box")
	home := inode(t)
	wrong := errors.New("wrong")
	for range 50 {
		if err := nl.Enter(s.Path, func() error { return wrong }); !errors.Is(err, wrong) {
			t.Fatal(err)
		}
		where := make(chan uint64)
		go func() {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			where <- inode(t)
		}()
		if got := <-where; got != home {
			t.Fatalf("a thread is stranded in namespace %d, home is %d", got, home)
		}
	}
}

// TestNamesakes makes devices in a namespace by the names that the host's own have, which old kernels mix up, and by one that is
// taken there.
func TestNamesakes(t *testing.T) {
	netdrivertest.NewNS(t)
	s := netdrivertest.NewSandbox(t, netdrivertest.Dir(t), "box")
	netdrivertest.MustRun(t, "", "ip link add eth0 type veth peer name vxlan0")
	c := netdrivertest.Here(t)
	parent, err := c.Link("eth0")
	if err != nil {
		t.Fatal(err)
	}

	macvlan := func() error { return c.AddMacvlan("eth0", parent.Index, nl.MacvlanBridge, nil, s.Path) }
	if err := macvlan(); err != nil {
		t.Error(err)
	}

	if err := c.AddVXLAN("vxlan0", nl.VXLAN{VNI: 7, Port: 4789, Local: netip.MustParseAddr("192.0.2.1")}, 1450, s.Path); err != nil {
		t.Error(err)
	}

	before := netdrivertest.Listing(t, s.Path)
	if err := macvlan(); !errdefs.IsAlreadyExists(err) || !strings.Contains(err.Error(), "add macvlan eth0") {
		t.Errorf("the second of a name: %v", err)
	}

	if after := netdrivertest.Listing(t, s.Path); after != before {
		t.Errorf("it leaves\n%s, before\n%s", after, before)
	}
}

func TestConnStaysInItsNamespace(t *testing.T) {
	netdrivertest.NewNS(t)
	s := netdrivertest.NewSandbox(t, netdrivertest.Dir(t), "box")
	c, err := nl.At(s.Path)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	if err := c.AddBridge("inside", nil, 1500); err != nil {
		t.Fatal(err)
	}
	if _, err := netdrivertest.Here(t).Link("inside"); !errdefs.IsNotFound(err) {
		t.Errorf("the bridge is here: %v", err)
	}

	netdrivertest.MustRun(t, s.Path, "ip link show inside")
	if _, err := nl.At(s.Path + "x"); !errdefs.IsNotFound(err) {
		t.Errorf("no namespace: %v", err)
	}
}

func TestLinks(t *testing.T) {
	netdrivertest.NewNS(t)
	s := netdrivertest.NewSandbox(t, netdrivertest.Dir(t), "box")
	c := netdrivertest.Here(t)
	empty := netdrivertest.Listing(t, "")

	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(c.AddVeth(nl.Veth{Name: "left", MTU: 1400, PeerName: "right", PeerNS: s.Path}))
	left, err := c.Link("left")
	must(err)
	if left.Kind != "veth" || left.MTU != 1400 || left.Up || left.Oper || left.PeerNS < 0 {
		t.Errorf("%+v", left)
	}

	if id, err := c.NSID(s.Path); err != nil || id != left.PeerNS {
		t.Errorf("namespace %d, want %d: %v", id, left.PeerNS, err)
	}

	err = c.AddVeth(nl.Veth{Name: "other", PeerName: "right", PeerNS: s.Path})
	if _, gone := c.Link("other"); !errdefs.IsAlreadyExists(err) || !errdefs.IsNotFound(gone) {
		t.Errorf("the peer's name is taken: %v; %v", err, gone)
	}

	must(c.SetAlias(left.Index, "a remark"))
	must(c.SetName(left.Index, "links"))
	must(c.SetMTU(left.Index, 1300))
	if l, err := c.LinkAt(left.Index); err != nil || l.Name != "links" || l.Alias != "a remark" || l.MTU != 1300 {
		t.Errorf("%+v, %v", l, err)
	}

	netdrivertest.MustRun(t, "", "ip link property add dev links altname another")
	if _, err := c.Link("another"); !errdefs.IsNotFound(err) {
		t.Errorf("an alternative name passes for the name: %v", err)
	}

	for range 2 {
		must(c.Delete(left.Index))
	}

	if err := c.SetUp(left.Index); !errdefs.IsNotFound(err) {
		t.Errorf("set up what is gone: %v", err)
	}
	if got := netdrivertest.Listing(t, ""); got != empty {
		t.Errorf("left behind:\n%s", got)
	}
}

func TestAddressesAndRoutes(t *testing.T) {
	netdrivertest.NewNS(t)
	c := netdrivertest.Here(t)
	netdrivertest.MustRun(t, "", "ip link add left type veth peer name right")
	netdrivertest.MustRun(t, "", "ip link set left up")
	netdrivertest.MustRun(t, "", "ip link set right up")
	l, err := c.Link("left")
	if err != nil {
		t.Fatal(err)
	}

	p := func(texts ...string) (list []netip.Prefix) {
		for _, s := range texts {
			list = append(list, netip.MustParsePrefix(s))
		}
		return list
	}

	// From each list to each other; secondary addresses of one subnet go with their primary unless all is well.
	for _, want := range [][]netip.Prefix{p("10.0.0.1/24"), p("10.0.0.1/24", "10.0.0.2/24"), p("10.0.0.2/24"), p("10.0.0.9/24", "10.1.0.1/16"), nil} {
		for range 2 {
			if err := c.SetAddresses(l.Index, want); err != nil {
				t.Fatal(err)
			}
			got, err := c.Addresses(l.Index)
			if err != nil || len(got) != len(want) {
				t.Errorf("got %v, want %v: %v", got, want, err)
			}
		}
	}

	if err := c.SetAddresses(l.Index, p("10.0.0.1/24")); err != nil {
		t.Fatal(err)
	}

	all, gw := netip.MustParsePrefix("0.0.0.0/0"), netip.MustParseAddr("10.0.0.254")
	for range 2 {
		if err := errors.Join(c.SetRoute(nl.Route{Index: l.Index, To: all, Via: gw}), c.SetRoute(nl.Route{Index: l.Index, To: p("10.7.0.0/16")[0]})); err != nil {
			t.Fatal(err)
		}
	}

	if dev, via, err := c.DefaultRoute(false); err != nil || dev != l.Index || via != gw {
		t.Errorf("default route %d %v, %v", dev, via, err)
	}
	if dev, _, err := c.DefaultRoute(true); err != nil || dev != 0 {
		t.Errorf("IPv6 default route through %d, %v", dev, err)
	}
	if out := netdrivertest.MustRun(t, "", "ip route"); !strings.Contains(out, "10.7.0.0/16 dev left scope link") {
		t.Errorf("routes:\n%s", out)
	}
	if got, err := c.Routes(nil); err != nil || fmt.Sprint(got) != "[10.0.0.254/32 10.0.0.0/24 10.7.0.0/16]" {
		t.Errorf("routes and gateways: %v, %v", got, err)
	}

	for range 2 {
		if err := c.DeleteRoute(l.Index, all); err != nil {
			t.Fatal(err)
		}
	}

	if dev, _, err := c.DefaultRoute(false); err != nil || dev != 0 {
		t.Errorf("default route through %d, %v", dev, err)
	}
}

func TestSysctl(t *testing.T) {
	netdrivertest.NewNS(t)
	const key = "net/ipv4/conf/lo/forwarding"
	for _, v := range []string{"1", "0", "0"} {
		if err := nl.SetSysctl(key, v); err != nil || strings.TrimSpace(netdrivertest.MustRun(t, "", "cat /proc/sys/"+key)) != v {
			t.Errorf("%s is not %s: %v", key, v, err)
		}
	}

	if err := nl.SetSysctl("net/ipv4/conf/nosuch/forwarding", "1"); !errdefs.IsNotFound(err) {
		t.Errorf("no such key: %v", err)
	}

	const number = "net/ipv4/tcp_fin_timeout"
	for _, c := range []struct {
		raise int
		want  string
	}{{70, "70"}, {60, "70"}} {
		if err := nl.RaiseSysctl(number, c.raise); err != nil || strings.TrimSpace(netdrivertest.MustRun(t, "", "cat /proc/sys/"+number)) != c.want {
			t.Errorf("raise to %d: %v", c.raise, err)
		}
	}
}

func TestWatchRoutes(t *testing.T) {
	netdrivertest.NewNS(t)
	here := fmt.Sprintf("/proc/%d/task/%d/ns/net", os.Getpid(), unix.Gettid())
	netdrivertest.MustRun(t, "", "ip link add left type veth peer name right")
	netdrivertest.MustRun(t, "", "ip link set right up")
	netdrivertest.MustRun(t, "", "ip link set left up")
	ctx, cancel := context.WithCancel(t.Context())
	told, ended := make(chan struct{}, 16), make(chan error, 1)
	go func() {
		all := func(nl.Route, bool) bool { return true }
		ended <- nl.Enter(here, func() error { return nl.WatchRoutes(ctx, all, func() { told <- struct{}{} }) })
	}()

	// The start of the watch is not observable, so make changes until one is reported.
	var one bool
	for i := 0; !one && i < 250; i++ {
		netdrivertest.MustRun(t, "", fmt.Sprintf("ip route add 192.0.2.%d/32 dev left", i))
		select {
		case <-told:
			one = true
		case <-time.After(20 * time.Millisecond):
		}
	}

	if !one {
		select {
		case <-told:
		case <-time.After(time.Minute):
			t.Error("nothing was told")
		}
	}

	cancel()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

func TestTCPSockets(t *testing.T) {
	netdrivertest.NewNS(t)
	netdrivertest.MustRun(t, "", "ip link set lo up")

	l, err := net.Listen("tcp", ":80") // its socket has IPv4 addresses mapped to IPv6
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	client, err := net.Dial("tcp", "127.0.0.1:80")
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()

	server, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()

	if _, err := client.Write([]byte("query")); err != nil {
		t.Fatal(err)
	}
	if _, err := server.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}

	got, err := nl.TCPSockets(nl.Established)
	hasServer := slices.ContainsFunc(got, func(c nl.TCPSocket) bool {
		return c.Local.String() == "127.0.0.1:80" && c.Remote.String() == client.LocalAddr().String() && c.Queued == 4
	})
	if err != nil || len(got) != 2 || !hasServer {
		t.Errorf("got %+v, %v; want both ends, the server's with 4 unread bytes", got, err)
	}
}

func TestListeners(t *testing.T) {
	netdrivertest.NewNS(t)
	netdrivertest.MustRun(t, "", "ip link set lo up")

	want := []string{"0.0.0.0:80", "127.0.0.1:81", "[::]:82"}
	for i, network := range []string{"tcp4", "tcp4", "tcp6"} {
		l, err := net.Listen(network, want[i])
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = l.Close() })
	}

	connected, err := net.Dial("tcp", want[1])
	if err != nil {
		t.Fatal(err)
	}
	defer connected.Close()

	got, err := nl.Listeners()
	slices.SortFunc(got, netip.AddrPort.Compare)
	if err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
}

// A bridge reports itself whenever a port comes or goes. Its traffic since the last report must not pass for a change.
func TestWatchLinksIgnoresTraffic(t *testing.T) {
	netdrivertest.NewNS(t)
	here := fmt.Sprintf("/proc/%d/task/%d/ns/net", os.Getpid(), unix.Gettid())
	netdrivertest.MustRun(t, "", "ip link set lo up")
	netdrivertest.MustRun(t, "", "busybox ping -c 1 127.0.0.1")

	ctx, cancel := context.WithCancel(t.Context())
	seen, ended := make(chan nl.Link, 1), make(chan error, 1)
	note := func(l nl.Link, _ bool) bool {
		select {
		case seen <- l:
		default:
		}
		return false
	}
	go func() { ended <- nl.Enter(here, func() error { return nl.WatchLinks(ctx, note, func() {}) }) }()

	// The start of the watch is not observable, so make changes until one is reported.
	for mtu := 2000; len(seen) == 0 && len(ended) == 0; mtu++ {
		netdrivertest.MustRun(t, "", fmt.Sprint("ip link set lo mtu ", mtu))
	}
	cancel()
	if err := <-ended; err != nil {
		t.Fatal(err)
	}
	if l := <-seen; l.Sent != (nl.Traffic{}) || l.Received != (nl.Traffic{}) {
		t.Errorf("the watch compares traffic: %+v", l)
	}
}

func TestLinkWith(t *testing.T) {
	netdrivertest.NewNS(t)
	c := netdrivertest.Here(t)
	for _, command := range []string{
		"ip link add left type veth peer name right", "ip link set left up", "ip link set lo up",
		"ip address add 10.0.0.1/24 dev left", "ip address add 10.0.1.1/24 dev right", "ip address add 10.0.2.1/24 dev lo",
		"ip route add local 10.0.3.1 dev left",
	} {
		netdrivertest.MustRun(t, "", command)
	}

	for address, want := range map[string]string{
		"10.0.0.1": "left", "10.0.1.1": "right", "10.0.2.1": "lo", "10.0.0.2": "", "10.0.2.2": "", "10.0.3.1": "", "fd00::1": "",
	} {
		if l, err := c.LinkWith(netip.MustParseAddr(address)); l.Name != want || errdefs.IsNotFound(err) != (want == "") {
			t.Errorf("%s is on %q, want %q: %v", address, l.Name, want, err)
		}
	}
}
