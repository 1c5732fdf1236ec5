package e2e

import (
	"flag"
	"strconv"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

// TestFastPathSetting starts a daemon as one of release 2bbf4e8 may have been set up.
func TestFastPathSetting(t *testing.T) {
	t.Parallel()
	h := start(t, lab.New(t), "host1", "--fast-path")
	wantMatch(t, "info", h.MustMinictl("info"), `(?m)^ Overlay Fast Path: off$`)

	h.StopDaemon()
	h.MustRun("sh", "-c", `echo '{"fast-path": true}' > /run/daemon.json`)
	h.Daemon("--config-file", "/run/daemon.json")
	wantMatch(t, "docker info", h.MustDocker("info", "-f", "{{.SystemStatus}}"), `Overlay Fast Path off`)
}

var withFastPath = flag.Bool("fast-path", false, "turn the fast path on in the clusters of join, pair and three")

// initCluster makes a host the first of a cluster, and returns what cluster init has printed.
func initCluster(h *lab.Host) string {
	out := h.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	if *withFastPath {
		h.MustMinictl("cluster", "update", "--fast-path")
	}
	return out
}

// TestFastPath judges the path of a worker's pings by a counter in the manager's firewall.
func TestFastPath(t *testing.T) {
	t.Parallel()
	l := lab.New(t)
	manager, worker := start(t, l, "host1"), start(t, l, "host2")
	manager.MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	joinWorker(t, manager, worker)
	for _, network := range []string{"front", "back", "one"} {
		manager.MustMinictl("network", "create", "-d", "overlay", "--one-interface="+strconv.FormatBool(network == "one"), network)
		manager.MustMinictl("run", "-d", "--init", "--name", network+"1", "--network", network, "busybox", "sleep", "900")
		worker.MustMinictl("run", "-d", "--init", "--name", network+"2", "--network", network, "busybox", "sleep", "900")
	}
	manager.MustRun("nft", "table ip admin { chain c { type filter hook input priority 0; udp dport 4789 meta length > 1000 counter; }; }")
	awaitPath := func(wantFast bool) {
		t.Helper()
		l.Eventually(soon, func() error {
			before := manager.MustRun("nft", "list table ip admin")
			worker.MustMinictl("exec", "front2", "ping", "-c1", "-W20", "-s1000", "front1")
			worker.MustMinictl("exec", "one2", "ping", "-c1", "-W20", "-s1000", "one1")
			worker.MustMinictl("exec", "one2", "ping", "-c1", "-W20", manager.Addr().String())
			if isFast := manager.MustRun("nft", "list table ip admin") == before; isFast != wantFast {
				return errf("the ping has skipped the firewall: %v", isFast)
			}
			return nil
		})
	}

	// The kernel drops outgoing packets while it adds or removes the clsact qdisc, so the pings wait for the end of each switch.
	awaitFastPath := func() {
		t.Helper()
		awaitPrinted(l, manager, "cluster status", `fast path is active on host1 and host2`)
		awaitPath(true)
	}

	awaitPath(false)
	wantMatch(t, "turning it on", manager.MustMinictl("cluster", "update", "--fast-path"), `rules no longer see`)
	awaitFastPath()
	wantMatch(t, "info", worker.MustMinictl("info"), `Overlay Fast Path: on`)
	awaitPrinted(l, manager, "doctor", `fast path is active`)

	t.Log("a daemon is killed")
	address := addressOf(manager, "back1")
	manager.KillDaemon()
	awaitPath(false)
	manager.Daemon()
	awaitFastPath()

	t.Log("a network is closed to the worker")
	manager.MustMinictl("network", "update", "--workers=false", "back")
	l.Eventually(soon, func() error {
		before := manager.MustMinictl("exec", "back1", "grep", "^Icmp:", "/proc/net/snmp")
		worker.Minictl("exec", "back2", "ping", "-c1", "-W1", address)
		if manager.MustMinictl("exec", "back1", "grep", "^Icmp:", "/proc/net/snmp") != before {
			return errf("the worker's ping arrives")
		}
		return nil
	})

	wantMatch(t, "turning it off", manager.MustMinictl("cluster", "update", "--fast-path=false"), `is off`)
	l.Eventually(soon, func() error {
		for _, h := range []*lab.Host{manager, worker} {
			if qdiscs := h.MustRun("tc", "qdisc", "show", "dev", "eth0"); strings.Contains(qdiscs, "clsact") {
				return errf("a qdisc is left:\n%s", qdiscs)
			}
		}
		return nil
	})
	awaitPath(false)
	if links := manager.MustRun("ip", "link"); strings.Contains(links, "minifast") {
		t.Errorf("links are left:\n%s", links)
	}

	t.Log("encryption takes precedence")
	manager.MustMinictl("cluster", "update", "--fast-path")
	awaitFastPath()
	manager.MustMinictl("cluster", "update", "--encrypt")
	awaitPrinted(l, manager, "cluster status", `host2 take the usual path: "the cluster is encrypted".*host1 take the usual path`)
	awaitPrinted(l, worker, "exec front2 ping -c1 -W2 front1", `1 packets received`)
}
