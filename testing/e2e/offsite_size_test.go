package e2e

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// TestBackupSavesOnlyWhatHasChanged counts restic's snapshots, and restores a backup whose files the removed ones have saved.
func TestBackupSavesOnlyWhatHasChanged(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	o := newOffsite(t)
	h := o.newCluster(lab.New(t), "host1")
	deployNotes(t, h)
	o.typeOn(h, 0, `Created`, o.initArgs("--every 0")...)
	wantSnapshots := func(want string) {
		t.Helper()
		const list = `restic snapshots --json | grep -o '"paths":[^]]*' | cut -d[ -f2 | tr -d '"' | sort | uniq -c | xargs`
		if got := strings.TrimSpace(o.script(h, list)); got != want {
			t.Fatalf("the snapshots are %s, want %s", got, want)
		}
	}

	o.typeOn(h, 0, `Saved backup`, "backup now")
	o.typeOn(h, 0, `Saved backup .* 0B was new`, "backup now")
	h.MustMinictl("service", "exec", "notes_store", "sh", "-c", "echo second > /data/rows")
	o.typeOn(h, 0, `Saved backup`, "backup now")
	wantSnapshots("3 /cluster.json 1 /images.tar 2 /volume-notes_rows.tar,/volume-notes_wal.tar")

	ids := strings.Fields(h.MustMinictl("backup", "ls", "-q"))
	o.typeOn(h, 0, `Removed`, "backup rm --force", ids[1], ids[2])
	wantSnapshots("1 /cluster.json 1 /images.tar 1 /volume-notes_rows.tar,/volume-notes_wal.tar")
	const byHand = "restic dump --path /volume-notes_wal.tar latest /volume-notes_wal.tar | tar -xO ./log"
	wantMatch(t, "a volume that is read as the manual says", o.script(h, byHand), "^first\n$")
	o.typeOn(h, 0, `No errors`, "backup check")

	writeNotes(h, "third")
	o.typeOn(h, 0, `Restored`, "backup restore notes_rows --force")
	wantMatch(t, "the volumes", h.MustMinictl("service", "exec", "notes_store", "cat", "/data/rows", "/wal/log"), "^second\nfirst\n$")
}

// watchedRestic notes each command in /usr/local/bin/runs. The batch with the volume v1 waits until the one with v4 has started, and
// then fails if /usr/local/bin/fail exists.
const watchedRestic = `#!/bin/sh
bin=/usr/local/bin
echo $1 >> $bin/runs
case "$*" in
*" volume-v1.tar"*) read started < $bin/second; test -e $bin/fail && exit 1 ;;
*" volume-v4.tar"*) echo > $bin/second ;;
esac
exec $bin/real-restic "$@"
`

// TestResticRunsOverlapAndAreFew saves seven volumes, three in each batch.
func TestResticRunsOverlapAndAreFew(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	o := newOffsite(t)
	h := o.newCluster(lab.New(t), "host1")
	o.typeOn(h, 0, `Created`, o.initArgs("--every 0")...)
	o.write("watched", watchedRestic)
	o.script(h, `for i in 1 2 3 4 5 6 7; do
			minictl volume create v$i
			yes v$i | head -c 12000000 > /var/lib/minictl/volumes/v$i/_data/rows
			minictl volume copy v$i
		done
		bin=/usr/local/bin; mv $bin/restic $bin/real-restic; install watched $bin/restic; mkfifo $bin/second; touch $bin/fail`)

	o.typeOn(h, 1, `back up volume v1 and 2 more`, "backup now")
	wantMatch(t, "the backups after a batch has failed", h.MustMinictl("backup", "ls", "-q"), `^$`)
	o.script(h, "rm /usr/local/bin/fail")
	o.typeOn(h, 0, `Saved backup`, "backup now")

	o.script(h, "rm /usr/local/bin/runs")
	o.typeOn(h, 0, ``, "backup restore v2 --as restored")
	wantMatch(t, "restic's runs", o.script(h, "grep -v version /usr/local/bin/runs | xargs"), `^snapshots dump dump\n$`)
	o.script(h, "cd /var/lib/minictl/volumes; cmp v2/_data/rows restored/_data/rows")
}

// TestBackupOfManyVolumes backs up and restores more volumes than a host allows streams, on hosts with little memory. Their copies are on
// the host that does not run restic, and some are replaced every ten seconds.
func TestBackupOfManyVolumes(t *testing.T) {
	tier.Soak(t)
	const (
		single, scheduled   = 400, 20
		services, mounts    = 4, 25
		memory, unthrottled = 512 << 20, 10 << 30
	)
	l, o := lab.New(t), newOffsite(t)
	l.UseDisks()
	newPair := func(first, second string) (h1, h2 *lab.Host) {
		h1, h2 = start(t, l, first), start(t, l, second)
		join(t, h1, h2)
		installRestic(t, h1)
		h1.Limit(memory, unthrottled)
		h2.Limit(memory, unthrottled)
		o.run(h1, 0, "minictl "+strings.Join(o.initArgs("--every 0"), " "))
		return h1, h2
	}
	slowly := func(h *lab.Host, script string) string {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Minute)
		defer cancel()
		began := time.Now()
		out, _, code := h.Run(ctx, o.shell("set -e; "+script)...)
		if code != 0 {
			t.Fatalf("%s: exit code %d:\n%s", script, code, out[max(0, len(out)-4000):])
		}
		t.Logf("%.60s took %s", script, time.Since(began).Round(time.Second))
		return out
	}

	h1, h2 := newPair("host1", "host2")
	slowly(h1, fmt.Sprintf(`for i in $(seq %d); do
		minictl volume create v$i; echo v$i > /var/lib/minictl/volumes/v$i/_data/name
		if [ $i -le %d ]; then minictl volume copy v$i host2; fi
	done`, single+services*mounts, single))
	slowly(h1, fmt.Sprintf(`for s in $(seq 0 %d); do
		minictl service create -q --name app$s --init --constraint node.hostname==host1 \
			$(for i in $(seq %d); do echo --mount source=v$((%d + s * %[2]d + i)),target=/$i; done) busybox sleep 1d
	done`, services-1, mounts, single))
	slowly(h1, fmt.Sprintf(`for i in $(seq %d); do minictl volume copy v$i host2 --every 10s --keep 1; done`, scheduled))

	slowly(h1, "minictl backup now")
	wantMatch(t, "the number of snapshots", o.script(h1, "ls $RESTIC_REPOSITORY/snapshots | wc -l"), `^\d\n$`)
	wantMatch(t, "the next backup", slowly(h1, "minictl backup now"), `Saved backup .* 0B was new`)
	h1.Halt()
	h2.Halt()

	fresh, _ := newPair("new1", "new2")
	slowly(fresh, "minictl backup restore --force --replace host1=new2,host2=new1")
	const countIntact = `for i in $(seq %d); do minictl --node new2 volume export v$i | tar -xO ./name | grep -x v$i; done | wc -l`
	wantMatch(t, "intact volumes", slowly(fresh, fmt.Sprintf(countIntact, single+services*mounts)), fmt.Sprintf("^%d\n$", single+services*mounts))
}
