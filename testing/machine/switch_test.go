package machine

import (
	"flag"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/testing/tier"
)

var (
	olderDeb = flag.String("older-deb", "", "for TestSwitch: the package of a release with an earlier protocol")
	newerDeb = flag.String("newer-deb", "", "for TestSwitch: the package of this source")
)

const switchProject = `services:
  web:
    image: busybox
    command: sh -c 'echo Welcome > index.html && exec httpd -f -p 8000'
    init: true
    restart: always
    deploy: {mode: global}
    x-routes: [shop.example.com:8000]
  notes:
    image: busybox
    command: sleep 1d
    init: true
    restart: always
    volumes: [notes:/notes]
volumes:
  notes:
`

// TestSwitch takes a cluster from the last release to this one, with the real packages under the real systemd. The end-to-end tests
// have more hosts and more faults, but neither of those. The servers' journals are left in bin/systems.
func TestSwitch(t *testing.T) {
	tier.Release(t, "test-switch")
	c := &packagedCluster{guide: newGuide(t)}
	for _, step := range []struct {
		name string
		run  func()
	}{
		{"make a cluster of the last release", c.create},
		{"install the package by hand", func() { c.undisturbed(c.installByHand) }},
		{"reboot the host that waits", c.rebootWaiting},
		{"switch one host alone", func() { c.undisturbed(c.switchAlone) }},
		{"switch with a daemon that keeps dying", func() { c.undisturbed(c.switchWithCrashes) }},
		{"switch and lose the client", func() { c.undisturbed(c.switchWithoutClient) }},
		{"reboot a host that has switched", c.rebootSwitched},
	} {
		began := time.Now()
		t.Logf("%s: %s", began.Format(time.TimeOnly), step.name)
		step.run()
		t.Logf("that took %v", time.Since(began).Round(time.Second))
	}
}

// packagedCluster is two servers that have minictl from its package.
type packagedCluster struct {
	*guide
	older, newer packagedRelease
	host1        server // Debian 12, where the laptop's context points
	host2        server // Debian 13, with minictl.socket, and with admin in the group minictl
}

// packagedRelease is a folder on the laptop for --from.
type packagedRelease struct{ folder, version string }

func (r packagedRelease) deb() string {
	return path.Join(r.folder, "minictl_"+r.version+"_linux_amd64.deb")
}

func (r packagedRelease) client() string { return path.Join(r.folder, "usr/bin/minictl") }

// download puts a package into a new folder, and unpacks its client.
func (c *packagedCluster) download(name, deb string) packagedRelease {
	if !filepath.IsAbs(deb) {
		c.t.Fatalf("-%s-deb is %q, want an absolute path: run make test-switch", name, deb)
	}

	r := packagedRelease{folder: path.Join(folder, name)}
	c.run(fmt.Sprintf("dpkg-deb --extract '%s' %s", deb, r.folder))
	r.version = versionIn(c.run(r.client() + " --version"))
	c.run(fmt.Sprintf("cp '%s' %s && cd %s && sha256sum *.deb >SHA256SUMS", deb, r.deb(), r.folder))
	return r
}

func versionIn(printed string) string {
	return strings.TrimPrefix(strings.TrimSpace(printed), "minictl version ")
}

func (c *packagedCluster) create() {
	c.host1 = c.rent("host1", "203.0.113.7", debian12)
	c.host2 = c.rent("host2", "203.0.113.8", debian13)
	c.older = c.download("older", *olderDeb)
	c.newer = c.download("newer", *newerDeb)
	c.awaitBare(c.servers...)

	c.install(c.older.client())
	for _, s := range c.servers {
		c.t.Log(c.run(fmt.Sprintf("minictl node add --yes --from %s ssh://admin@%s", c.older.folder, s.addr)))
	}
	c.ssh(c.host2, "systemctl enable minictl.socket") // from the next boot on

	c.run("minictl cluster update " + strings.Join(c.ca.Flags(), " "))
	c.ca.Point(site, c.addresses()...)
	writeFiles(c.t, c.laptop.Path(folder), map[string]string{"compose.yaml": switchProject})
	c.t.Log(c.run("minictl deploy"))
	c.run("minictl compose exec notes sh -c 'echo roses >/notes/order'")
	c.awaitWhole(c.older)
}

func (c *packagedCluster) installByHand() {
	before := c.unitProperty(c.host2, "MainPID")
	c.run(fmt.Sprintf("ssh root@%s 'cat >/tmp/minictl.deb' <%s", c.host2.addr, c.newer.deb()))
	c.wantOutput(fmt.Sprintf("ssh root@%s apt-get install --yes /tmp/minictl.deb", c.host2.addr), c.notice())

	if after := c.unitProperty(c.host2, "MainPID"); after != before {
		c.t.Errorf("the package has restarted the daemon: its pid was %s, and is %s", before, after)
	}
	c.awaitWhole(c.older)
	c.wantWaitingClient()
}

func (c *packagedCluster) rebootWaiting() {
	c.rebootByHand(c.host2)
	c.awaitWhole(c.older)
	c.wantWaitingClient()
	c.wantRestarts(c.host2, 0)
	c.ssh(c.host2, "systemctl is-active minictl.socket")
}

func (c *packagedCluster) switchAlone() {
	c.wantFailure(fmt.Sprintf("ssh admin@%s sudo minictl daemon switch --yes", c.host2.addr),
		"this host went back to minictl "+c.older.version+": the previous release still runs on host1")
	c.awaitWhole(c.older)
	c.wantRestarts(c.host2, 0)
	c.wantWaitingClient()
}

// killNewDaemons kills each daemon that starts on probation, until the host gives up.
const killNewDaemons = `for start in 1 2 3; do
	until grep -qs "starts.:$start" /var/lib/minictl/upgrade/order.json; do sleep 0.5; done
	kill -KILL $(systemctl show -P MainPID minictl)
done`

// emulatedTimeout is the --timeout of an upgrade. An emulated processor takes minutes to unpack the package.
const emulatedTimeout = "15m"

func (c *packagedCluster) switchWithCrashes() {
	// The script starts with the order, since its polling would slow the installation.
	c.ssh(c.host1, "cat >/run/kill.sh <<\"END\"\n"+killNewDaemons+"\nEND")
	c.ssh(c.host1, "systemd-run --remain-after-exit --path-property=PathExists=/var/lib/minictl/upgrade/order.json sh /run/kill.sh")

	c.install(c.newer.client())
	c.wantFailure("minictl cluster upgrade --yes --timeout "+emulatedTimeout+" --from "+c.newer.folder,
		"the switch has failed, and nothing is lost",
		"host1 went back to minictl "+c.older.version+": its new daemon has ended 3 times")

	c.install(c.older.client())
	c.awaitWhole(c.older)
	c.wantRestarts(c.host1, 3)
	c.wantRestarts(c.host2, 0)
}

func (c *packagedCluster) switchWithoutClient() {
	c.install(c.newer.client())
	client := c.laptop.Start("env", program, "cluster", "upgrade", "--yes", "--timeout", emulatedTimeout, "--from", c.newer.folder)
	c.lab.Eventually(patience, func() error {
		if strings.Contains(client.Output(), "Switching all hosts") {
			return nil
		}
		if code, err := client.Wait(0); err == nil {
			c.t.Fatalf("the client has ended with %d:\n%s", code, client.Output())
		}
		return fmt.Errorf("the client has not ordered the switch:\n%s", client.Output())
	})
	must(c.t, client.Kill())
	c.t.Log(client.Output())

	for _, s := range c.servers {
		c.await(fmt.Sprintf("ssh root@%s test ! -e /var/lib/minictl/upgrade/order.json", s.addr))
		if reason := c.ssh(s, "cat /var/lib/minictl/upgrade/failure 2>/dev/null || true"); reason != "" {
			c.t.Fatalf("%s went back: %s", s.name, reason)
		}
	}
	c.awaitWhole(c.newer)
	c.wantOutput("minictl cluster upgrade --yes --from "+c.newer.folder, "All 2 hosts run "+c.newer.version)

	for _, s := range c.servers {
		c.wantRestarts(s, 0)
		c.wantOnlyNewer(s)
	}
}

func (c *packagedCluster) rebootSwitched() {
	c.rebootByHand(c.host2)
	c.awaitWhole(c.newer)
	c.wantRestarts(c.host2, 0)
	c.wantOnlyNewer(c.host2)
	c.wantOutput(fmt.Sprintf("ssh admin@%s minictl run --rm busybox echo hello", c.host2.addr), "hello")
}

// undisturbed runs a step, and fails if a container restarts or a request is lost meanwhile.
func (c *packagedCluster) undisturbed(step func()) {
	before := c.containers()
	leave := c.sendVisitor()
	step()
	leave()

	if after := c.containers(); len(before) != 3 || !slices.Equal(before, after) {
		c.t.Errorf("want the same three containers before and after:\n%q\n%q", before, after)
	}
}

// awaitWhole waits until both hosts are up in one cluster and the application works. It fails unless they run the release.
func (c *packagedCluster) awaitWhole(r packagedRelease) {
	c.t.Helper()
	for _, s := range c.servers {
		c.await(fmt.Sprintf("ssh root@%s 'systemctl is-active minictl && minictl node ls' | grep -cw Ready | grep -x 2", s.addr))
		if got := versionIn(c.ssh(s, "/proc/$(systemctl show -P MainPID minictl)/exe --version")); got != r.version {
			c.t.Fatalf("%s runs %s, want %s", s.name, got, r.version)
		}
	}

	c.await("minictl route ls | grep ' 2/2 *$'")
	c.await("minictl compose exec notes grep roses /notes/order")
	for _, s := range c.servers {
		c.lab.Eventually(patience, func() error { return c.visit(s) })
	}
}

func (c *packagedCluster) notice() string {
	return fmt.Sprintf("minictl %s is installed, but this host goes on with minictl %s", c.newer.version, c.older.version)
}

// wantWaitingClient fails unless host2's installed client says that the host waits, and makes changes all the same.
func (c *packagedCluster) wantWaitingClient() {
	c.t.Helper()
	for _, user := range []string{"root", "admin"} {
		minictl := fmt.Sprintf("ssh %s@%s minictl ", user, c.host2.addr)
		c.wantOutput(minictl+"version", c.notice())
		c.wantOutput(minictl+"run --rm busybox echo hello", "hello")
	}

	// The way to the older program leads past the volumes.
	c.ssh(c.host2, "runuser -u nobody -- test ! -x /var/lib/minictl")
}

// wantOnlyNewer fails unless a server has the newer package whole, and nothing of the older release.
func (c *packagedCluster) wantOnlyNewer(s server) {
	c.t.Helper()
	if got := c.ssh(s, "for program in /var/lib/minictl/programs/*/minictl; do $program --version; done"); versionIn(got) != c.newer.version {
		c.t.Errorf("%s has these unpacked daemons, want only %s:\n%s", s.name, c.newer.version, got)
	}
	if got := c.ssh(s, "minictl version"); strings.Contains(got, c.older.version) {
		c.t.Errorf("the client of %s still speaks of the older release:\n%s", s.name, got)
	}

	// The provider has put its registry into the settings.
	if got := c.ssh(s, "dpkg --verify minictl"); strings.TrimSpace(got) != "??5?????? c /etc/minictl/daemon.json" {
		c.t.Errorf("dpkg --verify on %s:\n%s", s.name, got)
	}
}

// wantRestarts checks how often systemd has restarted a failed daemon since the last start that was asked for.
func (c *packagedCluster) wantRestarts(s server, want int) {
	c.t.Helper()
	if got := c.unitProperty(s, "NRestarts"); got != fmt.Sprint(want) {
		c.t.Errorf("systemd has restarted the daemon of %s %s times, want %d:\n%s", s.name, got, want, c.ssh(s, "journalctl -u minictl -n 60"))
	}
}

func (c *packagedCluster) unitProperty(s server, name string) string {
	return strings.TrimSpace(c.ssh(s, "systemctl show -P "+name+" minictl"))
}

func (c *packagedCluster) wantFailure(line string, wants ...string) {
	c.t.Helper()
	printed, err := c.try(line)
	c.t.Logf("$ %s\n%s", line, printed)
	for _, want := range wants {
		if err == nil || !strings.Contains(printed, want) {
			c.t.Fatalf("want a failure with %q", want)
		}
	}
}

// rebootByHand returns once the server has booted again.
func (c *packagedCluster) rebootByHand(s server) {
	bootID := strings.TrimSpace(c.ssh(s, "cat /proc/sys/kernel/random/boot_id"))
	c.ssh(s, "systemd-run --on-active=1 --timer-property=AccuracySec=1 systemctl reboot") // after ssh has ended
	c.await(fmt.Sprintf("ssh -o ConnectTimeout=20 -o ServerAliveInterval=10 root@%s grep -v %s /proc/sys/kernel/random/boot_id", s.addr, bootID))
}
