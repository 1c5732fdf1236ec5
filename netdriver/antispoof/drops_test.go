package antispoof_test

import (
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/minictl/minictl/netdriver/antispoof"
	"github.com/minictl/minictl/netdriver/netdrivertest"
	"github.com/minictl/minictl/netdriver/nl"
)

// TestDrops counts what a container sends by an address that is not its own, also after its port has gone.
func TestDrops(t *testing.T) {
	netdrivertest.NewNS(t)
	netdrivertest.MustRun(t, "", "ip link add port type veth peer name eth0 address 02:42:0a:00:00:02")
	netdrivertest.MustRun(t, "", "ip link set port up")
	netdrivertest.MustRun(t, "", "ip link set eth0 up")
	netdrivertest.MustRun(t, "", "ip address add 10.0.0.9/24 dev eth0")
	c := netdrivertest.Here(t)
	l, err := c.Link("port")
	if err != nil {
		t.Fatal(err)
	}
	if err := antispoof.Set(c, l.Index, antispoof.Spec{MAC: net.HardwareAddr{0x02, 0x42, 10, 0, 0, 2}, Addresses: []netip.Addr{netip.MustParseAddr("10.0.0.2")}}); err != nil {
		t.Fatal(err)
	}

	var d antispoof.Drops
	before := d.Count("")
	netdrivertest.MustRun(t, "", "ip neighbour add 10.0.0.3 lladdr 02:42:0a:00:00:03 dev eth0")
	conn, err := net.Dial("udp", "10.0.0.3:9")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	for range 3 {
		if _, err := conn.Write([]byte("x")); err != nil {
			t.Fatal(err)
		}
	}

	// A busy kernel leaves the frames to ksoftirqd, which may run after Write has returned.
	for end := time.Now().Add(time.Minute); d.Count("")-before < 3 && time.Now().Before(end); {
		runtime.Gosched()
	}
	if n := d.Count("") - before; n != 3 {
		t.Errorf("%d dropped, want 3", n)
	}

	checkFailedReadAddsNothing(t)

	netdrivertest.MustRun(t, "", "ip link del port")
	if n := d.Count("", "/nowhere") - before; n != 3 {
		t.Errorf("%d dropped after the port has gone, want 3", n)
	}
}

// checkFailedReadAddsNothing counts the drops of the caller's namespace through a path that is missing for one Count.
func checkFailedReadAddsNothing(t *testing.T) {
	t.Helper()
	var d antispoof.Drops
	path := filepath.Join(t.TempDir(), "netns")
	countWithPath := func() uint64 {
		if err := os.Symlink(nl.Self, path); err != nil {
			t.Fatal(err)
		}
		defer os.Remove(path)
		return d.Count(path)
	}

	before := countWithPath()
	d.Count(path)
	if after := countWithPath(); before == 0 || after != before {
		t.Errorf("%d dropped before a failed read, and %d after it", before, after)
	}
}
