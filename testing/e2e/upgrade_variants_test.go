package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// TestUpgradeVariants upgrades other kinds of cluster than TestUpgrade, under load.
func TestUpgradeVariants(t *testing.T) {
	tier.Release(t, "upgrade-faults")
	t.Parallel()
	runSubtests(t, []subtest{
		{"worker, witness and NAT", upgradeAtHome},
		{"public addresses", upgradeInPlainText},
		{"plain text allowed", upgradeKeepingPlainText},
		{"external store", upgradeWithExternalStore},
		{"straggler with an external store", upgradeStragglerWithExternalStore},
	})
}

// upgradeAtHome has a manager in a cloud, a manager that only dials out, a worker and a witness, with encryption.
func upgradeAtHome(t *testing.T) {
	w := newReleases(t)
	router := w.l.Router("router")
	cloud, home, worker := w.l.PublicHost("cloud"), router.Host("home"), w.l.PublicHost("worker")
	w.hosts, w.witness, w.laptop = []*lab.Host{cloud, home, worker}, w.l.PublicHost("witness"), router.Host("laptop")
	w.installOlderPackage()
	for _, h := range w.hosts {
		w.startService(h, userSettings)
	}

	home.MustMinictl(joinLine(t, cloud.MustMinictl("cluster", "init", "--advertise-addr", "eth0", "--encrypt"))...)
	joinWorker(t, cloud, worker)
	token := strings.TrimSpace(cloud.MustMinictl("cluster", "token", "-q"))
	sh(w.witness, fmt.Sprintf(`echo "MINICTL_WITNESS='--join %s --token %s'" >/etc/default/minictl-witness`, cloud.Addr(), token))
	w.witness.MustRun(w.withSystemd("systemctl", "restart", "minictl-witness")...)
	says(t, w.l, cloud, "the quorum needs 2 of cloud, home, witness")

	w.populate()
	w.deployShop()
	w.record()
	w.underLoad(func() {
		w.clusterUpgrade(0, `Switching all hosts.*All 4 hosts run`, "--ssh", "home=ssh://root@"+home.Addr().String())
		w.awaitRelease(w.next, w.members()...)
		w.awaitNewProxies()
	})
	w.wantUntouched()

	if _, errOut, code := cloud.Minictl("compose", "-p", "blog", "logs"); code != 0 || errOut != "" {
		t.Errorf("the logs of a cluster with a witness: exit code %d, %s", code, errOut)
	}
}

// upgradeInPlainText has an unencrypted cluster on the internet, with WireGuard's port closed at first.
func upgradeInPlainText(t *testing.T) {
	w := newReleases(t)
	h1, h2 := w.l.PublicHost("host1"), w.l.PublicHost("host2")
	w.hosts, w.laptop = []*lab.Host{h1, h2}, w.l.Client("laptop")
	w.installOlderPackage()
	for _, h := range w.hosts {
		w.startService(h, userSettings)
		h.MustRun("iptables", "-A", "INPUT", "-p", "udp", "--dport", "7947", "-j", "DROP")
	}
	h2.MustMinictl(joinLine(t, h1.MustMinictl("cluster", "init", "--advertise-addr", "eth0"))...)
	oneCluster(t, w.l, h1, h2)
	h1.MustMinictl("network", "create", "-d", "overlay", "ov")
	for _, h := range w.hosts {
		h.MustMinictl("run", "-d", "--name", "on-"+h.Name(), "--network", "ov", "busybox", "sleep", "3600")
	}

	losesNothing(t, w.l, h1, "ov", "on-host2", "an upgrade with the port closed", func() {
		if plan := w.clusterUpgrade(0, ``, "--dry-run", "--encrypt=false"); strings.Contains(plan, "encryption") {
			t.Errorf("with --encrypt=false:\n%s", plan)
		}
		w.clusterUpgrade(0, `switches to encryption.*: host1, host2\. Open 7947/udp.*All 2 hosts run`)
		w.awaitRelease(w.next, w.hosts...)
		w.prints(h1, "no answer through the tunnel", "cluster", "status")
	})

	for _, h := range w.hosts {
		h.MustRun("iptables", "-D", "INPUT", "-p", "udp", "--dport", "7947", "-j", "DROP")
	}
	awaitPrinted(w.l, h1, "cluster status -f {{.Encryption}}", `^on\n$`)
	awaitPing(t, w.l, h1, "on-host1", "on-host2")
}

// upgradeKeepingPlainText orders the upgrade of an unencrypted cluster on the internet with --encrypt=false, which then holds for new hosts.
func upgradeKeepingPlainText(t *testing.T) {
	w := newReleases(t)
	h1, h2 := w.l.PublicHost("host1"), w.l.PublicHost("host2")
	w.hosts, w.laptop = []*lab.Host{h1}, w.l.Client("laptop")
	w.installOlderPackage()
	w.startService(h1, userSettings)
	h1.MustMinictl("cluster", "init", "--advertise-addr", "eth0")

	w.clusterUpgrade(0, `Switching`, "--encrypt=false")
	w.awaitRelease(w.next, h1)

	h2.Use(w.next)
	h2.Daemon()
	h2.MustMinictl(joinLine(t, h1.MustMinictl("cluster", "token"))...)
	w.prints(h1, "not encrypted, and host1 and host2 have addresses on the internet", "cluster", "status")
}

// newUpgradeWithEtcd returns three managers that have the older release's package, and keep their state in etcd.
func newUpgradeWithEtcd(t *testing.T) *upgrade {
	t.Helper()
	w := newReleases(t)
	keys := serve(t, w.l, "etcd")
	w.hosts = []*lab.Host{w.l.Host("host1"), w.l.Host("host2"), w.l.Host("host3")}
	w.laptop = w.l.Client("laptop")
	w.installOlderPackage()
	for _, h := range w.hosts {
		w.startService(h, fmt.Sprintf(`{"cluster-store": %q, "cluster-advertise": "eth0"}`, keys.url()))
	}

	w.usesEtcd = true
	w.awaitWholeCluster()
	return w
}

func upgradeWithExternalStore(t *testing.T) {
	w := newUpgradeWithEtcd(t)
	w.populate()
	w.deployShop()
	w.record()
	w.underLoad(func() {
		w.clusterUpgrade(0, `Switching all hosts.*All 3 hosts run`)
		w.awaitRelease(w.next, w.hosts...)
		w.awaitNewProxies()
	})
	w.wantUntouched()
}

// upgradeStragglerWithExternalStore switches while a manager is cut off. Its old daemon then reaches the store again.
func upgradeStragglerWithExternalStore(t *testing.T) {
	w := newUpgradeWithEtcd(t)
	h1, h2, h3 := w.hosts[0], w.hosts[1], w.hosts[2]
	w.populate()
	w.record()
	w.containers[h3] = lines(h3.MustMinictl("inspect", "-f", "{{.Name}} "+kept, "box-host3")) // its replicas may be replaced

	w.l.Unplug(h3)
	w.prints(h1, "host3 Down", "node", "ls", "--format", "{{.Hostname}} {{.Status}}")
	w.l.Eventually(patient, func() error { return acceptsChanges(h1) })
	w.clusterUpgrade(0, `Switching all hosts`, "--without", "host3")
	w.awaitRelease(w.next, h1, h2)

	w.l.Plug(h3)
	w.prints(h1, "minictl cluster upgrade host3", "cluster", "status")
	w.l.Eventually(patient, func() error {
		_, refusal, code := h3.Minictl("network", "create", "-d", "overlay", "stray")
		if code == 0 {
			t.Fatal("the straggler has written to the store")
		}
		if strings.Contains(refusal, "does not answer") {
			return errf("the straggler has not reached the store yet: %s", refusal)
		}
		t.Log(refusal)
		return nil
	})

	w.clusterUpgrade(0, `host3`, "host3")
	w.awaitRelease(w.next, h3)
	w.wantUntouched()
	if networks := h1.MustMinictl("network", "ls"); strings.Contains(networks, "stray") {
		t.Errorf("the store has the straggler's network:\n%s", networks)
	}
}
