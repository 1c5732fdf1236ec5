package overlay

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/isolate"
	"github.com/minictl/minictl/netdriver/netdrivertest"
	"github.com/minictl/minictl/netdriver/nl"
	"github.com/minictl/minictl/netdriver/sandbox"
)

func allowsHub(a, b string) bool { return a == b || a == "hub" || b == "hub" }

// tenant is a container of a group, with a UDP socket of each family.
type tenant struct {
	host     *node
	endpoint netdriver.Endpoint
	sandbox  netdriver.Sandbox
	sockets  [2]*net.UDPConn // IPv4, IPv6
}

const tenantPort = 7

// tenants has the containers of a dual-stack network on two hosts, by the last byte of their addresses.
type tenants struct {
	t    *testing.T
	a, b *node
	all  map[byte]*tenant
}

const (
	hubOnA, acmeOnA, otherAcmeOnA, shopOnA = 2, 3, 4, 5
	acmeOnB, shopOnB, hubOnB               = 6, 7, 8
)

func newTenants(t *testing.T) *tenants {
	t.Helper()
	ts := &tenants{t: t, all: map[byte]*tenant{}}
	ts.a, ts.b = nodes(t)
	for last, group := range map[byte]string{hubOnA: "hub", acmeOnA: "acme", otherAcmeOnA: "acme", shopOnA: "shop"} {
		ts.add(ts.a, last, group)
	}
	for last, group := range map[byte]string{acmeOnB: "acme", shopOnB: "shop", hubOnB: "hub"} {
		ts.add(ts.b, last, group)
	}
	ts.setPeers(ts.a)
	ts.setPeers(ts.b)
	return ts
}

func (ts *tenants) add(host *node, last byte, group string) {
	ts.t.Helper()
	c := &tenant{host: host, endpoint: dualEndpoint(last, "eth0"), sandbox: host.sandbox(ts.t, fmt.Sprint(group, last))}
	c.endpoint.Group = group
	ts.all[last] = c
	ts.join(c)

	for i, network := range []string{"udp4", "udp6"} {
		err := nl.Enter(c.sandbox.Path, func() (err error) {
			c.sockets[i], err = net.ListenUDP(network, &net.UDPAddr{Port: tenantPort})
			return err
		})
		if err != nil {
			ts.t.Fatal(err)
		}
		ts.t.Cleanup(func() { c.sockets[i].Close() })
	}
}

func (ts *tenants) join(c *tenant) {
	ts.t.Helper()
	c.host.Do(ts.t, func() error {
		_, err := c.host.driver.Join(context.Background(), dualNetwork(0), c.endpoint, c.sandbox)
		return err
	})
	c.endpoint.Unchanged = true
}

func (ts *tenants) setPeers(host *node) {
	ts.t.Helper()
	var peers []netdriver.Peer
	for _, c := range ts.all {
		if c.host != host {
			peers = append(peers, peers6(c.endpoint, c.host.Addr)...)
		}
	}
	host.Do(ts.t, func() error { return host.driver.SetPeers(context.Background(), dualNetwork(0).ID, peers) })
}

// isolate tells a host of all containers but the unknown ones.
func (ts *tenants) isolate(host *node, allows func(a, b string) bool, unknown ...byte) {
	ts.t.Helper()
	want := netdriver.Isolation{Allows: allows}
	for last, c := range ts.all {
		member := netdriver.Member{ID: c.endpoint.ID, MAC: c.endpoint.MAC, Group: c.endpoint.Group}
		switch {
		case slices.Contains(unknown, last):
		case c.host == host:
			want.Local = append(want.Local, member)
		default:
			want.Remote = append(want.Remote, member)
		}
	}
	host.Do(ts.t, func() error { return host.driver.SetIsolation(context.Background(), dualNetwork(0).ID, want) })
}

// wantDatagram sends one datagram, which needs no reply, and so shows a leak in one direction too.
func (ts *tenants) wantDatagram(step string, from, to byte, destination netip.Addr, want bool) {
	family := 0
	if destination.Is6() {
		family = 1
	}
	sent := fmt.Sprint(step, from, to, destination)
	if _, err := ts.all[from].sockets[family].WriteToUDPAddrPort([]byte(sent), netip.AddrPortFrom(destination, tenantPort)); err != nil {
		ts.t.Errorf("%s: send from .%d: %v", step, from, err)
	}

	patience := 200 * time.Millisecond
	if want {
		patience = time.Minute
	}
	receiver, buffer := ts.all[to].sockets[family], make([]byte, 200)
	_ = receiver.SetReadDeadline(time.Now().Add(patience))
	arrived := false
	for !arrived {
		n, err := receiver.Read(buffer)
		if err != nil {
			break
		}
		arrived = string(buffer[:n]) == sent
	}
	if arrived != want {
		ts.t.Errorf("%s: a datagram from .%d to %s has arrived at .%d: %v, want %v", step, from, destination, to, arrived, want)
	}
}

// wantFrom checks a sender's datagrams to all other containers, in both families.
func (ts *tenants) wantFrom(step string, from byte, receivers ...byte) {
	var checks sync.WaitGroup
	for to := range ts.all {
		for _, destination := range []netip.Addr{addr(to), addr6(to)} {
			if to != from {
				checks.Go(func() { ts.wantDatagram(step, from, to, destination, slices.Contains(receivers, to)) })
			}
		}
	}
	checks.Wait()
}

func (ts *tenants) wantOpen(step string, from byte) {
	ts.wantFrom(step, from, hubOnA, acmeOnA, otherAcmeOnA, shopOnA, acmeOnB, shopOnB, hubOnB)
}

func (ts *tenants) wantAcmeIsolated(step string) {
	ts.wantFrom(step, acmeOnA, hubOnA, hubOnB, otherAcmeOnA, acmeOnB)
}

func TestHubIsolation(t *testing.T) {
	t.Parallel()
	ts := newTenants(t)
	namespace := ts.a.driver.file(dualNetwork(0).ID)
	netdrivertest.MustRun(t, namespace, "sysctl -qw net.ipv4.ip_forward=1") // as inherited from most hosts
	ts.wantOpen("at first", acmeOnA)                                        // so the neighbours' MACs are cached
	ts.wantOpen("at first", shopOnB)

	// One host is enough for both directions, so another that lags behind opens nothing.
	ts.isolate(ts.a, allowsHub)
	ts.wantAcmeIsolated("on one host")
	ts.wantFrom("on one host", shopOnB, hubOnA, shopOnA, hubOnB, acmeOnB)

	ts.isolate(ts.b, allowsHub)
	ts.wantFrom("on both hosts", shopOnB, hubOnA, shopOnA, hubOnB)
	ts.wantOpen("the hub", hubOnA)
	reach(t, ts.all[acmeOnA].sandbox.Path, 1, true)

	broadcast := addr(255)
	ts.wantDatagram("broadcast", acmeOnA, otherAcmeOnA, broadcast, true)
	ts.wantDatagram("broadcast", acmeOnA, shopOnA, broadcast, false)

	netdrivertest.MustRun(t, ts.all[otherAcmeOnA].sandbox.Path, fmt.Sprintf("ip route add %s via %s", addr(shopOnA), addr(1)))
	ts.wantDatagram("by the gateway", otherAcmeOnA, shopOnA, addr(shopOnA), false)

	ts.isolate(ts.a, allowsHub, acmeOnB)
	ts.wantDatagram("from an unknown endpoint", acmeOnB, acmeOnA, addr(acmeOnA), false)
	ts.isolate(ts.a, allowsHub)

	ts.removeFilters(ts.all[acmeOnA])
	ts.removeFilters(ts.all[shopOnA])
	ts.a.Do(t, func() error {
		drift, err := ts.a.driver.Repair(t.Context())
		if drift["link"] != 2 {
			t.Errorf("the repair has counted %v, want 2 links", drift)
		}
		return err
	})
	ts.wantAcmeIsolated("after a repair")

	// The address of one of acme's containers goes to shop, while the caller still lists the old endpoint.
	ts.a.Do(t, func() error { return ts.a.driver.Leave(t.Context(), dualNetwork(0), ts.all[otherAcmeOnA].endpoint) })
	ts.add(ts.a, otherAcmeOnA, "shop")
	ts.wantFrom("a reused address", otherAcmeOnA, hubOnA, shopOnA, hubOnB)
	ts.wantFrom("a reused address", acmeOnA, hubOnA, hubOnB, acmeOnB)
}

// removeFilters takes the classifiers of the isolation off a container's port, as another program might.
func (ts *tenants) removeFilters(c *tenant) {
	ts.t.Helper()
	conn, err := nl.At(c.host.driver.file(dualNetwork(0).ID))
	if err != nil {
		ts.t.Fatal(err)
	}
	defer conn.Close()
	port, err := sandbox.Port(conn, c.endpoint.ID)
	if err == nil {
		err = isolate.Detach(conn, port.Index)
	}
	if guard, _ := conn.Filter(port.Index, nl.GuardFilter); err != nil || guard == "" {
		ts.t.Fatalf("the port has the guard %q: %v", guard, err)
	}
}

func TestHubIsolationOutlastsTheDaemon(t *testing.T) {
	t.Parallel()
	ts := newTenants(t)
	ts.wantOpen("at first", acmeOnA)
	ts.isolate(ts.a, allowsHub)

	ts.a.driver.networks[dualNetwork(0).ID].isolation.closeTable()
	ts.a.restart(t)
	ts.setPeers(ts.a)
	ts.join(ts.all[shopOnA])
	ts.wantAcmeIsolated("before the new daemon knows")
	ts.isolate(ts.a, allowsHub)
	ts.wantAcmeIsolated("before the endpoints have joined again")
	ts.join(ts.all[acmeOnA])
	ts.wantAcmeIsolated("afterwards")

	ts.a.restart(t)
	ts.isolate(ts.a, nil)
	ts.wantOpen("lifted while no daemon ran", acmeOnA)
}

func TestHubIsolationOnTheFastPath(t *testing.T) {
	t.Parallel()
	p := newFastPair(t)
	id, remote := testNetwork(0).ID, testEndpoint(3, "eth0")
	isolateA := func(group string) {
		want := netdriver.Isolation{Allows: allowsHub, Remote: []netdriver.Member{{MAC: remote.MAC, Group: group}}}
		p.a.Do(t, func() error { return p.a.driver.SetIsolation(t.Context(), id, want) })
	}

	isolateA("hub")
	p.awaitFast(t)

	// A ping would also fail by a lost reply, so the receiver's counter is asked.
	echoRequests := func() string {
		counters, _ := netdrivertest.Run(p.two, "grep", "^Icmp: [0-9]", "/proc/net/snmp")
		return counters
	}
	before := echoRequests()
	isolateA("shop")
	reach(t, p.one, 3, false)
	if after := echoRequests(); after != before || before == "" {
		t.Errorf("the stranger's ICMP counters were %q, and are %q", before, after)
	}

	p.a.Do(t, func() error { return p.a.driver.SetIsolation(t.Context(), id, netdriver.Isolation{}) })
	p.awaitFast(t)
}

// SetIsolation precedes a network's first Join, with or without hubs. Only that Join replaces the file that a crash has left.
func TestIsolationIgnoresAStaleNamespaceFile(t *testing.T) {
	t.Parallel()
	d := New(Config{Log: slog.New(slog.DiscardHandler), NetnsDir: t.TempDir()})
	id := testNetwork(0).ID
	if err := os.WriteFile(d.file(id), nil, 0o444); err != nil {
		t.Fatal(err)
	}
	for _, want := range []netdriver.Isolation{{}, {Allows: allowsHub}} {
		if err := d.SetIsolation(t.Context(), id, want); err != nil {
			t.Error(err)
		}
	}
}
