package e2e

import (
	"fmt"
	"math"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/bench/usage"
	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// budget counts the cost of a step. Periodic work and elections, which a busy machine brings more of, only add to a count. So the
// step's own cost is at most the least of several.
func budget(t *testing.T, what string, most int, count func() int) {
	t.Helper()
	var counts []int
	for range 10 {
		if counts = append(counts, count()); slices.Min(counts) <= most {
			t.Logf("%s: %v", what, counts)
			return
		}
	}
	t.Errorf("%s: %v; the budget is %d", what, counts, most)
}

// TestKernelBudgets counts what a host asks of its kernel and disk, with few containers on an overlay and with many.
func TestKernelBudgets(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	l := lab.New(t)
	full, other := pair(t, l)
	full.MustMinictl("network", "create", "-d", "overlay", "ov")
	other.MustMinictl("run", "-d", "--network", "ov", "busybox", "sleep", "1d")

	runOn := func(h *lab.Host) func() {
		return func() { h.MustMinictl("run", "--rm", "--network", "ov", "busybox", "true") }
	}

	services := 0
	newService := func() {
		services++
		other.MustMinictl("service", "create", "--quiet", "--name", "web"+itoa(services), "--network", "ov", "--init", "--update-monitor", "1ms",
			"--constraint", "node.hostname=="+other.Name(), "busybox", "httpd", "-f")
	}

	layers := func() int {
		found, _ := filepath.Glob(full.Path(lab.DataRoot + "/containerd/*.overlayfs/snapshots/*")) // the pattern is valid
		return len(found)
	}
	full.MustMinictl("run", "-d", "--network", "ov", "busybox", "sleep", "1d") // unpacks the image
	containers, images := 1, layers()-1

	for _, size := range []int{4, 40} {
		for ; containers < size; containers++ {
			full.MustMinictl("run", "-d", "--network", "ov", "busybox", "sleep", "1d")
		}
		beside := fmt.Sprintf("beside %d containers, ", size)

		budget(t, beside+"syncs of the disk for a run", 20, func() int {
			l.Eventually(patient, func() error { // or this run would count the collection of the last one's layer
				if n := layers(); n > images+size {
					return errf("%d layers for %d containers", n-images, size)
				}
				return nil
			})

			// Two are of files in /run. A slow run also pays for saving the applied index of raft, which the budget has room for.
			return len(full.Syscalls(runOn(full)).Fsyncs)
		})

		// A run lists its own links, and the addresses of its two bridges.
		budget(t, beside+"netlink dumps of a run", 6, func() int { return len(full.Syscalls(runOn(full)).Dumps) })
		budget(t, beside+"netlink bytes for a run on another host", 20_000, func() int { return full.Syscalls(runOn(other)).NetlinkBytes })

		budget(t, beside+"nftables transactions for a new service", size, func() int { return full.Syscalls(newService).Transactions })
	}
}

// TestDeployNetworkBudget counts a run on a deploy's network, where the container has one interface, and the host is on the network.
func TestDeployNetworkBudget(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	h := start(t, lab.New(t), "host1")
	initCluster(h)
	p := newAppFolder(t, "shop")
	p.write("compose.yaml", "services: {idle: {image: busybox, init: true, command: sleep 1d}}")
	p.run(h, 0, "minictl deploy && minictl compose stop") // the daemon looks for a replica's listeners all the time
	h.MustMinictl("run", "-d", "--network", "shop_default", "busybox", "sleep", "1d")

	budget(t, "netlink dumps of a run", 10, func() int {
		return len(h.Syscalls(func() { h.MustMinictl("run", "--rm", "--network", "shop_default", "busybox", "true") }).Dumps)
	})
}

// TestFirstPortBudget counts what the cluster's first port asks of the kernel of a host without a replica.
func TestFirstPortBudget(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	budget(t, "netlink dumps", 30, func() int {
		l := lab.New(t)
		defer l.Close()
		first, other := pair(t, l)

		return len(other.Syscalls(func() {
			publishFirstPort(first)
			ingressAddress(t, l, other)
		}).Dumps)
	})
}

// publishFirstPort creates a service with port 80, whose only replica runs on h.
func publishFirstPort(h *lab.Host) {
	h.MustMinictl("service", "create", "--quiet", "--name", "web", "--publish", "80:80", "--init", "--update-monitor", "1ms",
		"--constraint", "node.hostname=="+h.Name(), "busybox", "httpd", "-f")
}

// TestTrafficBudgets counts what a join and the first port cost the managers' links, among three and among six.
func TestTrafficBudgets(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	for _, size := range []int{3, 6} {
		var joins []int
		budget(t, fmt.Sprintf("bytes of the first port at the leader of %d", size), 600_000, func() int {
			join, port := growAndPublish(t, size)
			joins = append(joins, join)
			return port
		})

		budget(t, fmt.Sprintf("bytes of the join of host %d at an uninvolved manager", size), 150_000, func() (join int) {
			if len(joins) == 0 {
				join, _ = growAndPublish(t, size)
				return join
			}
			join, joins = joins[0], joins[1:]
			return join
		})
	}
}

// growAndPublish makes a cluster of managers, and opens its first port. It returns the bytes at the second host during the last join,
// and those at the first host until the port is open on all. No budget covers a lost race.
func growAndPublish(t *testing.T, size int) (join, port int) {
	t.Helper()
	l := lab.New(t)
	defer l.Close()

	first := start(t, l, "host1")
	line := joinLine(t, first.MustMinictl("cluster", "init", "--advertise-addr", "eth0"))
	first.MustMinictl("network", "create", "-d", "overlay", "ov")

	hosts := []*lab.Host{first}
	for len(hosts) < size {
		h := l.Host("host" + itoa(len(hosts)+1))
		h.Daemon()
		hosts = append(hosts, h)

		join = linkBytes(t, hosts[1], func() {
			h.MustMinictl(line...)
			l.Eventually(patient, func() error {
				if out := first.MustMinictl("node", "ls", "--format", "{{.Status}}"); out != strings.Repeat("Ready\n", len(hosts)) {
					return errf("the %d hosts are %q", len(hosts), out)
				}
				return nil
			})
		})
	}

	var addresses []netip.Prefix
	port = linkBytes(t, first, func() {
		publishFirstPort(first)
		for _, h := range hosts {
			addresses = append(addresses, ingressAddress(t, l, h))
		}
	})
	if !slices.IsSortedFunc(addresses, netip.Prefix.Compare) {
		t.Logf("the hosts have raced for their addresses: %v", addresses)
		return join, math.MaxInt
	}
	return join, port
}

// ingressAddress waits until port 80 of a host leads to a replica, and returns the host's address on the ingress network.
func ingressAddress(t *testing.T, l *lab.Lab, h *lab.Host) netip.Prefix {
	t.Helper()
	l.Eventually(patient, func() error {
		if _, errOut, code := h.Run(t.Context(), "busybox", "nc", "-w", "1", h.Addr().String(), "80", "-e", "true"); code != 0 {
			return errf("%s: %s", h.Name(), errOut)
		}
		return nil
	})
	return netip.MustParsePrefix(strings.Fields(h.MustRun("ip", "-br", "-4", "address", "show", "mc-ingress"))[2])
}

// linkBytes returns the bytes that pass a host's interface in both directions while fn runs.
func linkBytes(t *testing.T, h *lab.Host, fn func()) int {
	t.Helper()
	sofar := func() int {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/dev", h.Pid()))
		if err != nil {
			t.Fatal(err)
		}
		n, err := usage.Traffic(string(text), "eth0")
		if err != nil {
			t.Fatal(err)
		}
		return int(n)
	}

	before := sofar()
	fn()
	return sofar() - before
}

// TestRunIsOnDisk cuts the power after the steps of a run that share a sync, or leave theirs to the next.
func TestRunIsOnDisk(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	l.UseDisks()
	h := start(t, l, "host1")
	h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	h.MustMinictl("network", "create", "-d", "overlay", "--subnet", "10.0.9.0/24", "ov_net1")

	cutAfter := func(args ...string) {
		t.Helper()
		h.MustMinictl(args...)
		h.Halt()
		h.Boot()
		h.RestartDaemon()
	}
	const first = "^10.0.9.2/24"
	address := []string{"--network", "ov_net1", "busybox", "sh", "-c", "ip -o -4 address show eth0 | awk '{print $4}'"}

	// The record of a removed container is still there, and nobody sees it.
	cutAfter(append([]string{"run", "--rm", "--name", "box", "-v", "/v"}, address...)...)
	wantMatch(t, "containers and volumes", h.MustMinictl("ps", "-aq")+h.MustMinictl("volume", "ls", "-q"), "^$")

	// Its name and its address are free, and the new record replaces it.
	l.Eventually(patient, func() error { // without a leader the address would come from the reserve
		if _, errOut, code := h.Minictl("network", "create", "-d", "overlay", "ov_net2"); code != 0 {
			return errf("network create: %s", errOut)
		}
		return nil
	})
	wantMatch(t, "the address", h.MustMinictl(append([]string{"run", "--rm", "--name", "box"}, address...)...), first)
	cutAfter("run", "-d", "--name", "box", "--restart", "always", "--network", "ov_net1", "busybox", "sleep", "600")
	l.Eventually(patient, func() error {
		if got := h.MustMinictl("ps", "-a", "--format", "{{.Names}} {{.State}}"); got != "box running\n" {
			return errf("the containers are %q", got)
		}
		return nil
	})

	// An exit is saved before its address is freed.
	h.MustMinictl("run", "-d", "--name", "job", "--network", "ov_net1", "busybox", "sh", "-c", "exit 7")
	cutAfter("wait", "job")
	wantMatch(t, "the exit", h.MustMinictl("inspect", "-f", "{{.State.Status}} {{.State.ExitCode}}", "job"), "^exited 7")
}
