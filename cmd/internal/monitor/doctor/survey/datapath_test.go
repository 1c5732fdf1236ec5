package survey

import (
	"fmt"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/minictl/minictl/testing/lab"
)

// TestDataPath breaks VXLAN in ways that leave every port open.
//
// A veth pair passes packets on with their offloads still pending. Dropping those at the receiver models a faulty
// card: the loss stops only when ethtool makes the sender's kernel do the work.
func TestDataPath(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	hosts := members(t, l, 2)
	h1, h2 := hosts[0], hosts[1]

	drop := func(match string) func() {
		return sh(h2, "nft 'add table netdev card; add chain netdev card in { type filter hook ingress device eth0 priority 0; }; "+
			"add rule netdev card in udp dport 4789 "+match+" drop'")
	}
	restore := sh(h2, "nft delete table netdev card")

	// The inner TCP checksum of the small probe still holds the sum of its pseudo header.
	const unfinished = "@th,528,16 0x8430"

	hold := func() { // the probe device of the last survey may have the port for a moment longer
		h2.MustRun("sh", "-c", "ip link add other type vxlan dstport 4789 external && until ip link set other up; do :; done")
	}

	cureAll(t, l, h1, []cause{
		{"segmentation offload", drop("ip length > 1500"), h2, "segmentation-offload", h1, nil, restore},
		{"checksum offload", drop(unfinished), h1, "checksum-offload", h1, nil, restore},
		{"another VXLAN device", hold, h1, "tunnel-port-in-use", h2, sh(h2, "ip link del other"), nil},
	})
}

// TestPartition cuts two of three hosts apart and asks the third.
func TestPartition(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	hosts := members(t, l, 3)
	for _, h := range hosts {
		healthy(t, l, h, "")
	}

	l.Partition(hosts[1].Host, hosts[2].Host)
	r := hosts[0].examine(l)
	if len(r.Findings) != 2 || r.Findings[0].Code != "hosts-cut" || r.Findings[1].Code != "hosts-cut" {
		t.Errorf("want one cut for each direction: %s", text(r))
	}
}

// TestMissingModule covers the one step that the lab cannot, since all its hosts share a kernel.
func TestMissingModule(t *testing.T) {
	if got := tunnelFailure(fmt.Errorf("add vxlan: %w", unix.EOPNOTSUPP)); got != "kernel-module" {
		t.Errorf("kind %q", got)
	}
}

// TestRenamedHost checks that a member restarted under another member's name keeps the name it joined with.
func TestRenamedHost(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	h2 := members(t, l, 2)[1]
	healthy(t, l, h2, "")

	_ = h2.proc.Kill()
	h2.args[0] = "host1"
	h2.start()

	healthy(t, l, h2, "the restart")
	if r := h2.examine(l); r.Self != "host2" || r.Steps[0].What != "host1 - host2" {
		t.Error(text(r))
	}
}

// BenchmarkDoctor times a check of five healthy hosts, and fails on any false alarm.
func BenchmarkDoctor(b *testing.B) {
	l := lab.New(b)
	hosts := members(b, l, 5)
	for _, h := range hosts {
		healthy(b, l, h, "")
	}

	before := cpuMillis(b, hosts[0])
	for b.Loop() {
		if r := hosts[0].examine(l); len(r.Findings) > 0 || len(r.Steps) != 10 {
			b.Error(text(r))
		}
	}
	b.ReportMetric((cpuMillis(b, hosts[0])-before)/float64(b.N), "cpu-ms/host/op")
}

// cpuMillis returns the CPU time that the processes of a host have used (proc(5), in ticks of 10 ms).
func cpuMillis(b *testing.B, h *host) (ms float64) {
	b.Helper()
	out := h.MustRun("sh", "-c", "cat /proc/[0-9]*/stat | awk '{ticks += $14 + $15} END {print ticks * 10}'")
	if _, err := fmt.Sscan(out, &ms); err != nil {
		b.Fatal(err)
	}
	return ms
}
