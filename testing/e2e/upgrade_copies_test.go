package e2e

import (
	"strings"
	"testing"

	"github.com/minictl/minictl/testing/lab"
)

// upgradeCopies upgrades the host of a volume, and then the host that keeps its copies.
func upgradeCopies(t *testing.T) {
	t.Helper()
	w := newReleases(t)
	source, backupHost := pair(t, w.l)
	if !hasStacks(source) {
		t.Log("the older release has no copies")
		return
	}

	p := newAppFolder(t, "shop")
	p.write("compose.yaml", copiedFile)
	p.run(source, 0, w.old+" deploy")
	replica := source.MustMinictl("ps", "-q")

	var ids []string
	takeCopy := func() {
		source.MustMinictl("service", "exec", "shop_db", "sh", "-c", "echo "+itoa(len(ids))+" >/data/row")
		words := strings.Fields(source.MustMinictl("volume", "copy", "shop_data"))
		ids = append(ids, strings.TrimSuffix(words[len(words)-1], "."))
	}
	takeCopy()

	for _, h := range []*lab.Host{source, backupHost} {
		w.install(t, h, w.next, source, backupHost)

		p.run(source, 0, w.old+" deploy && "+w.next+" deploy")
		wantMatch(t, "the replica", source.MustMinictl("ps", "-q"), "^"+replica+"$")
		takeCopy()
		awaitPrinted(w.l, source, "volume copies --format {{.Schedule}}:{{.Status}}", `^every 24h:\n$`)
	}

	for i, id := range ids {
		source.MustMinictl("volume", "restore", "-f", "shop_data", "--at", id)
		wantMatch(t, "the row", source.MustMinictl("service", "exec", "shop_db", "cat", "/data/row"), "^"+itoa(i)+`\n$`)
	}
}

// upgradeBackup restores the older release's backup on a new cluster of this one.
func upgradeBackup(t *testing.T) {
	t.Helper()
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

	fresh := o.newCluster(w.l, "fresh")
	w.install(t, fresh, w.next, fresh)
	mountNewDisk(fresh, "/run/disk")
	o.run(fresh, 0, w.next+" "+strings.Join(o.initArgs(), " ")+" && "+w.next+" backup restore --force")
	wantMatch(t, "the row", fresh.MustMinictl("service", "exec", "shop_db", "cat", "/data/row")+sh(fresh, "cat /run/disk/row"), `^roses\nroses`)
}
