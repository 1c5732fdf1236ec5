package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// TestUpgrade takes a cluster of the last release to this one, in each way that the manual has.
func TestUpgrade(t *testing.T) {
	tier.CI(t, "test-upgrade")
	t.Parallel()
	runSubtests(t, []subtest{
		{"under load", upgradeUnderLoad},
		{"going back", upgradeGoesBack},
		{"by hand", upgradeByHand},
		{"straggler", upgradeStraggler},
		{"firewalls", upgradeBehindFirewalls},
	})
}

// upgradeUnderLoad runs cluster upgrade with the package. Before and after, it tries the client of the other release.
func upgradeUnderLoad(t *testing.T) {
	w := newPackagedUpgrade(t)
	h1 := w.hosts[0]
	w.populate()
	w.deployShop()
	w.record()

	change := []string{"network", "create", "-d", "overlay", "refused"}
	w.servers.want(t, 1, `minictl cluster upgrade`, append([]string{"-H", sshTo(h1)}, change...)...)

	release, _ := w.packageDir()
	w.underLoad(func() {
		w.clusterUpgrade(0, `Plan for minictl .*The backup is.*Switching all hosts.*All 3 hosts run`, "--from", release)
		w.awaitRelease(w.next, w.hosts...)
		w.awaitNewProxies()
	})
	w.wantUntouched()
	w.clusterUpgrade(0, `^[^P]*All 3 hosts run`)
	w.wantPackageRecords(h1)

	h1.Use(w.old)
	number, _, _ := strings.Cut(w.version(w.next), "+")
	fails(t, h1, 1, `install .*`+regexp.QuoteMeta(number), change...)
	if networks := h1.MustMinictl("network", "ls"); strings.Contains(networks, "refused") {
		t.Errorf("a refused change was made:\n%s", networks)
	}
}

// awaitNewProxies waits until each host has this release's proxy, beside the one that holds the load's WebSocket.
func (w *upgrade) awaitNewProxies() {
	w.t.Helper()
	for _, h := range w.hosts {
		w.l.Eventually(patient, func() error {
			if running := proxies(h); len(running) != 2 {
				return errf("%s has the proxies %v, want an old and a new one", h.Name(), running)
			}
			return nil
		})
	}
}

// wantPackageRecords checks that dpkg knows the new version and its files, and finds only the user's settings changed.
func (w *upgrade) wantPackageRecords(h *lab.Host) {
	w.t.Helper()
	const records = `dpkg-query -W -f '${Version}\n' minictl; dpkg --verify minictl; cat /etc/minictl/daemon.json; ls /usr/share/minictl`
	version := strings.ReplaceAll(strings.Replace(w.version(w.next), "-", "~", 1), "-", ".")
	want := version + "\n??5?????? c /etc/minictl/daemon.json\n" + userSettings + "\ngrafana.json\nminictl.rules.yml\n"
	if got := h.MustRun("sh", "-c", records); got != want {
		w.t.Errorf("after the upgrade:\n%swant:\n%s", got, want)
	}
	h.MustRun("sh", "-c", "/usr/bin/minictl licenses | cmp - /usr/share/doc/minictl/THIRD_PARTY_NOTICES")
}

// upgradeGoesBack has one new daemon fail at its start, under load. The second attempt loses its ssh logins.
func upgradeGoesBack(t *testing.T) {
	w := newPackagedUpgrade(t)
	w.populate()
	w.deployShop()
	w.record()
	w.servers.client = built(t, "minictl-failpoint")

	w.underLoad(func() {
		// The migration must fail only in the daemon, after it has passed the trial.
		arm(t, w.hosts[1], "upgrade-start wait")
		client := w.startUpgrade()
		arm(t, w.hosts[1], "migrate-host-1")
		if code, err := client.Wait(2 * deployTime); code != 1 || err != nil {
			t.Fatalf("exit code %d, %v:\n%s", code, err, client.Output())
		}
		t.Log(client.Output())
		wantMatch(t, "the failed upgrade", client.Output(), `(?s)repacks.*Switching all hosts.*went back`)
		w.awaitRelease(w.old, w.hosts...)
		w.l.Eventually(patient, func() error { return acceptsChanges(w.hosts[1]) })
	})
	w.wantUntouched()
	disarm(t, w.hosts[1])

	w.underLoad(func() {
		client := w.startUpgrade()
		for _, h := range w.hosts {
			endLogins(h)
		}
		_ = client.Kill() // it may have ended with its logins

		w.awaitRelease(w.next, w.hosts...)
		w.l.Eventually(patient, func() error { return acceptsChanges(w.hosts[1]) })
	})
	w.wantUntouched()
	w.clusterUpgrade(0, `^[^P]*All 3 hosts run`)
	w.wantPackageRecords(w.hosts[0])
}

// startUpgrade starts cluster upgrade on the laptop, and waits until it has ordered the switch.
func (w *upgrade) startUpgrade() *lab.Process {
	w.t.Helper()
	_ = os.Remove(filepath.Join(w.laptop.Dir(), "env.log")) // the output of an earlier attempt
	client := w.laptop.Start(w.servers.command(w.upgradeArgs()...)...)
	w.l.Eventually(deployTime, func() error {
		if !strings.Contains(client.Output(), "Switching all hosts") {
			return errf("the client has printed:\n%s", client.Output())
		}
		return nil
	})
	return client
}

// endLogins kills the processes of sshd that hold a connection on a host.
func endLogins(h *lab.Host) {
	sh(h, `for pid in $(ss -Htnp state established 'sport = :22' | grep -o 'pid=[0-9]*' | cut -d= -f2); do kill -KILL $pid || true; done`)
}

// upgradeByHand installs the package on one host, which then reboots, and tries a second host with cluster upgrade. The cluster stays
// on the older release until the user switches on each host.
func upgradeByHand(t *testing.T) {
	w := newPackagedUpgrade(t)
	h1, h2, h3 := w.hosts[0], w.hosts[1], w.hosts[2]
	w.populate()
	w.record()

	wantOlderRelease := func(installed *lab.Host) {
		t.Helper()
		w.awaitRelease(w.old, w.hosts...)
		installed.Use(w.next)
		for _, command := range []string{"version", "cluster status"} {
			out, errOut, _ := installed.Minictl(strings.Fields(command)...)
			wantMatch(t, command, out+errOut, `goes on with minictl `+regexp.QuoteMeta(w.version(w.old))+` until`)
		}
		w.l.Eventually(patient, func() error { return acceptsChanges(installed) })
		w.wantUntouched()
	}
	w.installByHand(h2)
	wantOlderRelease(h2)

	h2.Halt()
	w.boot(h2, w.next)
	delete(w.containers, h2)
	wantOlderRelease(h2)

	w.clusterUpgrade(0, "run `minictl cluster upgrade`", "host3")
	wantOlderRelease(h3)

	w.installByHand(h1)
	wantOlderRelease(h1)
	w.record()

	at := time.Now().Add(15 * time.Second).Format(time.RFC3339)
	var commands []*lab.Process
	for _, h := range w.hosts {
		commands = append(commands, h.Start(w.withSystemd("/usr/bin/minictl", "daemon", "switch", "--yes", "--at", at)...))
	}
	for _, command := range commands {
		if code, err := command.Wait(deployTime); code != 0 || err != nil {
			t.Fatalf("daemon switch: code %d, %v:\n%s", code, err, command.Output())
		}
	}
	w.awaitRelease(w.next, w.hosts...)
	w.wantUntouched()
}

// upgradeStraggler switches while a host is down, and upgrades that host when it has returned.
func upgradeStraggler(t *testing.T) {
	w := newPackagedUpgrade(t)
	h1, h2, h3 := w.hosts[0], w.hosts[1], w.hosts[2]
	w.populate()
	w.record()

	h3.Halt()
	w.prints(h1, "host3 Down", "node", "ls", "--format", "{{.Hostname}} {{.Status}}")
	w.l.Eventually(patient, func() error { return acceptsChanges(h1) })
	w.clusterUpgrade(1, `--without host3`)
	w.clusterUpgrade(0, `Switching all hosts`, "--without", "host3")
	w.awaitRelease(w.next, h1, h2)

	w.boot(h3, w.old)
	w.prints(h3, "kept", "exec", "box-host3", "cat", "/kept/it")
	w.containers[h3] = lines(h3.MustMinictl("inspect", "-f", "{{.Name}} "+kept, "box-host3"))
	w.prints(h1, "minictl cluster upgrade host3", "cluster", "status")

	w.clusterUpgrade(0, `host3`, "host3")
	w.awaitRelease(w.next, h3)
	w.wantUntouched()
}
