package e2e

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// TestUpgradeOfData has this release open what an older one has stored. Its cases work with every release.
func TestUpgradeOfData(t *testing.T) {
	tier.CI(t, "test-upgrade")
	t.Parallel()
	runSubtests(t, []subtest{
		{"three hosts", upgradeThreeHosts},
		{"stack", upgradeStack},
		{"roles", upgradeRoles},
		{"copies", upgradeCopies},
		{"cluster backup", upgradeClusterBackup},
		{"off-site backup", upgradeBackup},
		{"scope of backups", upgradeBackupScope},
		{"host name", upgradeHostname},
		{"own address", upgradeOwnAddress},
		{"DOCKER-USER", upgradeDockerUser},
	})
}

// upgradeThreeHosts switches a cluster that has one of each thing, and then uses them all.
func upgradeThreeHosts(t *testing.T) {
	w := newUpgrade(t)
	blog := w.populate()
	for i, args := range []string{"-p 8080:80", "--restart always", "--ip 10.0.0.77"} {
		h := w.hosts[i]
		h.MustMinictl("network", "create", "local")
		h.MustMinictl(strings.Fields("run -d --name web" + itoa(i+1) + " --network ov_net1 " + args + " httpd")...)
		for _, name := range []string{"near", "far"} {
			h.MustMinictl("run", "-d", "--name", name, "--network", "local", "busybox", "sleep", "36000")
		}
	}
	h1, h3 := w.hosts[0], w.hosts[2]
	h1.MustMinictl("run", "--name", "ended", "busybox", "echo", "last words")
	if hasServices(h1) {
		w.startDatabase()
	}
	w.record()

	w.switchByHand()
	w.wantUntouched()
	for _, h := range w.hosts {
		says(t, w.l, h, "All hosts are up to date")
		reaches(t, w.l, h, "box-"+h.Name(), "web1", "web2", "web3")
		reaches(t, w.l, h, "near", "far")
		w.prints(h, strings.Repeat(w.version(w.next)+"\n", 3), "node", "ls", "--format", "{{.EngineVersion}}")
	}
	fetch(t, w.laptop, "http://"+h1.Addr().String()+":8080/")
	wantMatch(t, "--ip", addressOf(h3, "web3"), `^10\.0\.0\.77$`)
	wantMatch(t, "the log", h1.MustMinictl("logs", "ended"), `^last words\n$`)
	wantUniqueAddresses(t, w.l, 6, w.hosts...)

	w.wantNewHostJoins()
	w.wantOlderDaemonRefuses(h3)
	w.wantUntouched()
	if w.db != nil {
		wantMatch(t, "the config", h3.MustMinictl("config", "inspect", "--pretty", "motd"), `hello`)
		w.wantDatabaseBound()
	}
	if blog != nil {
		w.wantBlogWorks(blog)
	}
}

// wantNewHostJoins lets a host of this release join, use an old network and a new one, and leave.
func (w *upgrade) wantNewHostJoins() {
	t, h1 := w.t, w.hosts[0]
	t.Helper()
	guest := w.l.Host("guest")
	guest.Use(built(t, "minictl"))
	guest.Daemon()
	loadImages(t, guest)
	guest.MustMinictl(append(joinArgs(t, h1), h1.Addr().String())...)
	all := append([]*lab.Host{guest}, w.hosts...)
	oneCluster(t, w.l, all...)

	h1.MustMinictl("network", "create", "-d", "overlay", "later")
	awaitPrinted(w.l, guest, "network ls", "later")
	for _, h := range []*lab.Host{h1, guest} {
		h.MustMinictl("run", "-d", "--name", "old-"+h.Name(), "--network", "ov_net1", "busybox", "sleep", "36000")
		h.MustMinictl("run", "-d", "--name", "new-"+h.Name(), "--network", "later", "busybox", "sleep", "36000")
	}
	reaches(t, w.l, guest, "old-guest", "box-host1", "box-host2", "box-host3", "old-host1")
	reaches(t, w.l, guest, "new-guest", "new-host1")
	wantUniqueAddresses(t, w.l, 8, all...)

	for _, h := range []*lab.Host{h1, guest} {
		h.MustMinictl("rm", "-f", "old-"+h.Name(), "new-"+h.Name())
	}
	guest.MustMinictl("cluster", "leave")
	guest.Halt()
	wantUniqueAddresses(t, w.l, 6, w.hosts...)
}

// wantOlderDaemonRefuses starts the older release on a host that has switched.
func (w *upgrade) wantOlderDaemonRefuses(h *lab.Host) {
	w.t.Helper()
	h.StopDaemon()
	older := h.Start(w.old, "daemon")
	if code, err := older.Wait(patient); code != 1 || err != nil {
		w.t.Fatalf("the older release on this one's data: code %d, %v", code, err)
	}
	wantMatch(w.t, "its error", older.Output(), `schema version \d+ is newer than this minictl's \d+: install the newer minictl again`)
	h.RestartDaemon()
}

// wantBlogWorks uses the route, the job, the secret and the volume of populate's stack.
func (w *upgrade) wantBlogWorks(blog *appFolder) {
	t := w.t
	t.Helper()
	run := func(command string) string {
		t.Helper()
		return blog.run(w.hosts[1], 0, command)
	}
	site := plainSite{t, w.l, w.laptop}
	site.answers(w.hosts...)
	wantMatch(t, "the routes", run("minictl route ls"), `web\.internal`)
	wantMatch(t, "the job", run("minictl service trigger blog_report"), `has succeeded`)
	wantMatch(t, "the secret", run("minictl compose exec -T db cat /run/secrets/key"), `^first\n$`)

	run("VERSION=1 minictl deploy && minictl compose stop web && minictl compose start web && minictl service update -q --force blog_web")
	site.answers(w.hosts...)
	run("echo second | minictl secret update key - && minictl compose exec -T db cp /run/secrets/key /data/row")

	// The data goes to a second host in a move, and to the third as a copy.
	var others []string
	for _, h := range w.hosts {
		if h.MustMinictl("ps", "-q", "-f", "name=blog_db") == "" {
			others = append(others, h.Name())
		}
	}
	run("minictl volume move blog_data " + others[0] + " && minictl volume copy blog_data " + others[1])
	run("minictl compose exec -T db rm /data/row && minictl volume restore -f blog_data --to " + others[1])
	wantMatch(t, "the restored row", run("minictl compose exec -T db cat /data/row"), `^second\n$`)
}

// upgradeClusterBackup restores the older release's backup of the cluster's state on a new host of this one.
func upgradeClusterBackup(t *testing.T) {
	w := newReleases(t)
	lost := start(t, w.l, "host1")
	w.hosts = []*lab.Host{lost}
	w.joinManagers()
	blog := w.populate()
	withServices := hasServices(lost)
	if withServices {
		createReplicas(t, lost, "--name reader --secret key --config motd", "exec sleep 36000")
	}
	networkID := lost.MustMinictl("network", "inspect", "-f", "{{.Id}}", "ov_net1")

	file := filepath.Join(t.TempDir(), "cluster.age")
	sh(lost, "echo correct horse | "+w.old+" cluster backup "+file)
	lost.Halt()
	lost.Wipe()
	lost.Boot()
	lost.Use(built(t, "minictl"))
	lost.Daemon()
	loadImages(t, lost)

	if _, errOut, code := phrase(t, lost, "correct horse", "cluster", "restore", file); code != 0 {
		t.Fatalf("restore: %s", errOut)
	}
	w.prints(lost, networkID, "network", "inspect", "-f", "{{.Id}}", "ov_net1")
	if withServices {
		w.prints(lost, "first\nhello\n", "service", "exec", "reader", "cat", "/run/secrets/key", "/motd")
	}
	if blog != nil {
		plainSite{t, w.l, w.l.Client("visitor")}.answers(lost)
		w.prints(lost, "1 deployed", "stack", "history", "blog", "--format", "{{.Release}} {{.State}}")
	}
}
