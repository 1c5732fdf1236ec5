package overlay

import (
	"context"
	"errors"
	"maps"
	"strconv"
	"strings"
	"testing"

	"github.com/minictl/minictl/netdriver"
	"github.com/minictl/minictl/netdriver/fastpath"
	"github.com/minictl/minictl/netdriver/guard"
	"github.com/minictl/minictl/netdriver/netdrivertest"
	"github.com/minictl/minictl/netdriver/nl"
)

// trio is a network with the endpoints .2 and .4 on host a, and .3 on host b.
type trio struct {
	a, b             *node
	network          netdriver.Network
	two, three, four string
}

// newTrio joins the endpoints, and gives them neighbour entries, since ARP needs the bridge.
func newTrio(t *testing.T, a, b *node, w netdriver.Network) trio {
	t.Helper()
	r := trio{a, b, w, a.join(t, w, 2, "two"), b.join(t, w, 3, "three"), a.join(t, w, 4, "four")}
	a.peers(t, w, b, 3)
	b.peers(t, w, a, 2, 4)

	for _, box := range []string{r.two, r.three, r.four} {
		for _, last := range []byte{2, 3, 4} {
			netdrivertest.MustRun(t, box, "ip neigh replace "+addr(last).String()+" dev eth0 lladdr "+testEndpoint(last, "").MAC.String())
		}
	}
	return r
}

// wantBypass stops the bridges, and wants .2 to reach the others all the same, or neither.
func (r trio) wantBypass(t *testing.T, want bool) {
	t.Helper()
	for _, state := range []string{"down", "up"} {
		for _, n := range []*node{r.a, r.b} {
			netdrivertest.MustRun(t, n.driver.file(r.network.ID), "ip link set br0 "+state)
		}
		reach(t, r.two, 3, want || state == "up")
		reach(t, r.two, 4, want || state == "up")
	}
}

// rejoin states host a's part again, as a daemon does when it starts.
func (r trio) rejoin(t *testing.T) {
	t.Helper()
	for last, path := range map[byte]string{2: r.two, 4: r.four} {
		r.a.Do(t, func() error {
			_, err := r.a.driver.Join(context.Background(), r.network, testEndpoint(last, "eth0"), netdriver.Sandbox{Path: path})
			return err
		})
	}
	r.a.peers(t, r.network, r.b, 3)
}

// exit releases what a driver holds, as the end of its process would.
func (n *node) exit() {
	for _, nw := range n.driver.networks {
		nw.fast.Close()
	}
}

func TestFastPathAcrossDaemons(t *testing.T) {
	t.Parallel()
	a, b := nodes(t)
	r := newTrio(t, a, b, testNetwork(0))
	r.wantBypass(t, true)

	a.exit()
	r.wantBypass(t, true)

	for _, bridgeOnly := range []bool{false, true, false} {
		a.bridgeOnly = bridgeOnly
		a.restart(t)
		r.rejoin(t)
		r.wantBypass(t, !bridgeOnly)

		if on, err := a.driver.FastPath(); on == bridgeOnly || err != nil {
			t.Errorf("with BridgeOnly %v the fast path is said to be %v, %v", bridgeOnly, on, err)
		}
		a.exit()
	}
}

// An earlier daemon's table must not outlive what it describes.
func TestFastPathAfterChangesUnseen(t *testing.T) {
	t.Parallel()
	a, b := nodes(t)
	w := testNetwork(0)
	r := newTrio(t, a, b, w)

	a.exit()
	a.restart(t)
	a.Do(t, func() error { return a.driver.Leave(context.Background(), w, testEndpoint(4, "eth0")) })
	a.join(t, w, 4, "four again")

	reach(t, r.two, 4, true)
	reach(t, r.three, 4, true)
}

func TestFastPathFollowsNewLinks(t *testing.T) {
	t.Parallel()
	a, b := nodes(t)
	w := testNetwork(0)
	r := newTrio(t, a, b, w)

	for _, link := range []string{tunnelName, bridgeName} {
		netdrivertest.MustRun(t, a.driver.file(w.ID), "ip link del "+link)
		a.Do(t, func() error { _, err := a.driver.Repair(context.Background()); return err })
		r.wantBypass(t, true)
	}

	if err := removeNamespace(a.driver.file(w.ID)); err != nil {
		t.Fatal(err)
	}
	a.Do(t, func() error { _, err := a.driver.Repair(context.Background()); return err })
	reach(t, r.two, 3, true)
	reach(t, r.two, 4, true)
	r.wantBypass(t, true)
}

func TestFastPathFallsBack(t *testing.T) {
	t.Parallel()

	t.Run("refused by the kernel", func(t *testing.T) {
		t.Parallel()
		a, b := nodes(t)
		refusal := errors.New("no BPF")
		a.driver.newFastPath = func() (*fastpath.Path, error) { return nil, refusal }

		newTrio(t, a, b, testNetwork(0)).wantBypass(t, false)
		if on, err := a.driver.FastPath(); on || !errors.Is(err, refusal) {
			t.Errorf("the fast path is said to be %v, %v", on, err)
		}
	})

	t.Run("table cannot be written", func(t *testing.T) {
		t.Parallel()
		a, b := nodes(t)
		w := testNetwork(0)
		r := newTrio(t, a, b, w)

		a.exit()
		a.peers(t, w, b, 3, 5)
		r.wantBypass(t, false)
		if on, err := a.driver.FastPath(); on || err == nil {
			t.Errorf("the fast path is said to be %v, %v", on, err)
		}

		a.Do(t, func() error { return a.driver.Remove(context.Background(), w) })
		if on, err := a.driver.FastPath(); !on {
			t.Errorf("the fast path is off without the network that failed: %v", err)
		}
	})
}

// received returns the bytes that an endpoint's interface has received, which is what `stats` shows.
func received(t *testing.T, box string) int {
	t.Helper()
	_, line, _ := strings.Cut(netdrivertest.MustRun(t, box, "cat /proc/self/net/dev"), "eth0:")
	n, err := strconv.Atoi(strings.Fields(line)[0])
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func TestReceivedBytesAreCounted(t *testing.T) {
	t.Parallel()
	onBothPaths(t, func(t *testing.T, a, b *node) {
		r := newTrio(t, a, b, testNetwork(0))
		for _, from := range []string{r.three, r.four} {
			before := received(t, r.two)
			netdrivertest.MustRun(t, from, "busybox ping -c 1 -s 9000 10.0.0.2")
			if n := received(t, r.two) - before; n < 9000 || n >= 2*9000 {
				t.Errorf("a ping of 9000 bytes counts as %d", n)
			}
		}
	})
}

// A forged address is dropped although its frame has two MACs that the fast path knows.
func TestGuardComesFirst(t *testing.T) {
	t.Parallel()
	onBothPaths(t, func(t *testing.T, a, b *node) {
		r := newTrio(t, a, b, testNetwork(0))
		netdrivertest.MustRun(t, r.two, "ip addr add 10.0.0.9/24 dev eth0")

		var drops guard.Drops
		namespace := a.driver.file(r.network.ID)
		for to, box := range map[string]string{"10.0.0.3": r.three, "10.0.0.4": r.four} {
			before, dropped := received(t, box), drops.Count(namespace)
			_, _ = netdrivertest.Run(r.two, "busybox", "ping", "-c", "1", "-W", "1", "-s", "9000", "-I", "10.0.0.9", to)
			if n := received(t, box) - before; n >= 9000 || drops.Count(namespace) == dropped {
				t.Errorf("%s has received %d bytes from a forged address, and the guard has dropped %d frames", to, n, drops.Count(namespace)-dropped)
			}
		}
	})
}

// Without port security, the bridge must see the frames of a further MAC, or it would flood the replies.
func TestBridgeLearnsFurtherMACs(t *testing.T) {
	t.Parallel()
	a, b := nodes(t)
	w := testNetwork(0)
	w.Options = map[string]string{guard.Option: "false"}
	r := newTrio(t, a, b, w)

	const further = "02:00:00:00:00:09"
	netdrivertest.MustRun(t, r.two, "ip link set eth0 address "+further)
	netdrivertest.MustRun(t, r.two, "ip neigh replace 10.0.0.4 dev eth0 lladdr 02:42:0a:00:00:04")
	netdrivertest.MustRun(t, r.four, "ip neigh replace 10.0.0.2 dev eth0 lladdr "+further)
	netdrivertest.MustRun(t, a.driver.file(w.ID), "ip link set br0 type bridge fdb_flush")

	reach(t, r.two, 4, true)
	if fdb := netdrivertest.MustRun(t, a.driver.file(w.ID), "bridge fdb show"); !strings.Contains(fdb, further) {
		t.Errorf("the bridge has not learned %s:\n%s", further, fdb)
	}
}

func TestFastPorts(t *testing.T) {
	mac := func(last byte) nl.HardwareAddr { return nl.HardwareAddr(testEndpoint(last, "").MAC) }
	local := func(last byte, port int) localEndpoint {
		return localEndpoint{endpoint: testEndpoint(last, ""), port: port}
	}

	endpoints := map[netdriver.EndpointID]localEndpoint{
		"plain": local(2, 12), "just moved here": local(3, 13), "not attached yet": local(4, 0), "twin": local(5, 15), "other twin": local(5, 16),
		"without a MAC": {port: 17},
	}
	seen := observed{tunnel: 9, gateway: mac(1), tables: tables{fdb: []nl.Entry{{MAC: mac(1)}, {MAC: mac(3)}, {MAC: mac(4)}, {MAC: mac(6)}}}}

	want := map[nl.HardwareAddr]fastpath.Port{mac(2): {Index: 12, Veth: true}, mac(3): {Index: 13, Veth: true}, mac(6): {Index: 9}}
	if got := fastPorts(endpoints, seen); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}

	for i := range 2 * fastpath.Capacity {
		seen.fdb = append(seen.fdb, nl.Entry{MAC: nl.HardwareAddr{2, 4: byte(i >> 8), 5: byte(i)}})
	}
	if got := fastPorts(endpoints, seen); len(got) > fastpath.Capacity || got[mac(2)] != want[mac(2)] {
		t.Errorf("with too many peers there are %d MACs, and the local one has %v", len(got), got[mac(2)])
	}
}
