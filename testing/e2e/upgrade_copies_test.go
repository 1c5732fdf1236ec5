package e2e

import (
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

// upgradeCopies restores the copies of both releases. The volume's replica keeps its host name.
func upgradeCopies(t *testing.T) {
	w, source, _ := newUpgradeOfPair(t)
	if !hasStacks(source) {
		t.Log("the older release has no copies")
		return
	}

	p := newAppFolder(t, "shop")
	p.write("compose.yaml", copiedFile)
	p.run(source, 0, w.old+" deploy")
	replica := source.MustMinictl("ps", "-q")
	hostname := "^" + source.MustMinictl("service", "exec", "shop_db", "hostname") + "$"

	var ids []string
	takeCopy := func() {
		source.MustMinictl("service", "exec", "shop_db", "sh", "-c", "echo "+itoa(len(ids))+" >/data/row")
		words := strings.Fields(source.MustMinictl("volume", "copy", "shop_data"))
		ids = append(ids, strings.TrimSuffix(words[len(words)-1], "."))
	}
	takeCopy()

	w.switchByHand()
	p.run(source, 0, "minictl deploy")
	wantMatch(t, "the replica", source.MustMinictl("ps", "-q"), "^"+replica+"$")
	takeCopy()
	awaitPrinted(w.l, source, "volume copies --format {{.Schedule}}:{{.Status}}", `^every 24h:\n$`)

	for i, id := range ids {
		source.MustMinictl("volume", "restore", "-f", "shop_data", "--at", id)
		wantMatch(t, "the row", source.MustMinictl("service", "exec", "shop_db", "cat", "/data/row"), "^"+itoa(i)+`\n$`)
	}

	const printHostname = "minictl compose exec -T db hostname"
	wantMatch(t, "the host name after restores", p.run(source, 0, printHostname), hostname)
	p.write("compose.yaml", strings.Replace(copiedFile, "sleep 3600", "sleep 3601", 1))
	p.run(source, 0, "minictl deploy")
	wantMatch(t, "the host name after an update", p.run(source, 0, printHostname), hostname)
	p.run(source, 0, "minictl compose down && minictl deploy")
	wantMatch(t, "the host name after down and up", p.run(source, 0, printHostname), hostname)
}

// upgradeHostname has this release back up a replica that the older one has started, and restore it on a new cluster.
func upgradeHostname(t *testing.T) {
	w := newReleases(t)
	o := newOffsite(t)
	lost := o.newCluster(w.l, "host1")
	w.hosts = []*lab.Host{lost}
	if !hasStacks(lost) {
		t.Log("the older release has no copies")
		return
	}

	p := newAppFolder(t, "shop")
	p.write("compose.yaml", copiedFile)
	p.run(lost, 0, w.old+" deploy")
	hostname := "^" + lost.MustMinictl("service", "exec", "shop_db", "hostname") + "$"
	w.switchByHand()
	o.run(lost, 0, w.next+" "+strings.Join(o.initArgs("--every 0"), " ")+" && "+w.next+" backup now")
	lost.Halt()

	w.l.Use(built(t, "minictl"))
	fresh := o.newCluster(w.l, "fresh")
	o.run(fresh, 0, w.next+" "+strings.Join(o.initArgs(), " ")+" && "+w.next+" backup restore --force")
	wantMatch(t, "the host name", fresh.MustMinictl("service", "exec", "shop_db", "hostname"), hostname)
}

// upgradeBackup restores the older release's backup on a new cluster of this one.
func upgradeBackup(t *testing.T) {
	w := newReleases(t)
	o := newOffsite(t)
	lost := o.newCluster(w.l, "host1")
	if out, _, _ := lost.Minictl("backup", "--help"); !strings.Contains(out, "restic") {
		t.Log("the older release has no off-site backups")
		return
	}

	p := newAppFolder(t, "shop")
	p.write("compose.yaml", strings.Replace(copiedFile, "{x-copies", "{driver_opts: {type: none, o: bind, device: /run/disk}, x-copies", 1))
	mountNewDisk(lost, "/run/disk")
	p.run(lost, 0, w.old+" deploy && echo roses >/run/disk/row")
	o.run(lost, 0, w.old+" "+strings.Join(o.initArgs("--every 0"), " ")+" && "+w.old+" backup now")
	lost.Halt()

	w.l.Use(built(t, "minictl"))
	fresh := o.newCluster(w.l, "fresh")
	mountNewDisk(fresh, "/run/disk")
	o.run(fresh, 0, w.next+" "+strings.Join(o.initArgs(), " ")+" && "+w.next+" backup restore --force")
	wantMatch(t, "the row", fresh.MustMinictl("service", "exec", "shop_db", "cat", "/data/row")+sh(fresh, "cat /run/disk/row"), `^roses\nroses`)
}

// upgradeBackupScope widens backups that have only the volumes with copies. The plan names what is added.
func upgradeBackupScope(t *testing.T) {
	w := newReleases(t)
	o := newOffsite(t)
	h := o.newCluster(w.l, "host1")
	w.hosts = []*lab.Host{h}
	if out, _, _ := h.Minictl("backup", "update", "--help"); !strings.Contains(out, "--keep-daily") || strings.Contains(out, "--everything") {
		t.Log("the older release has no off-site backups, or they have everything")
		return
	}

	p := newAppFolder(t, "shop")
	p.write("compose.yaml", sleeper+`services:
  db: {<<: *app, volumes: ["rows:/rows"]}
  web: {<<: *app, volumes: ["uploads:/uploads"]}
volumes: {rows: {x-copies: {every: 1h}}, uploads: {}}`)
	p.run(h, 0, w.old+" deploy")
	o.run(h, 0, w.old+" "+strings.Join(o.initArgs("--every 0"), " ")+" && "+w.old+" backup now")

	wantMatch(t, "the plan", w.switchByHand(), `backup.*shop_uploads`)
	wantMatch(t, "the next backup", o.run(h, 0, "minictl backup now && minictl backup status"),
		`(?s)shop_uploads: Saved.*Volumes: +shop_rows, shop_uploads\n(\w[^\n]*\n)*$`)
}
