package history

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/transfer/backup/restic"
	"github.com/minictl/minictl/runtime/volume"
)

func day(n int) time.Time { return time.Date(2026, 1, n, 3, 0, 0, 0, time.UTC) }

// taken describes a backup of the volume pgdata. Its ID is such as "old-3.".
type taken struct {
	cluster        string
	day            int
	partial        bool
	after, lineage string
}

// snapshotsOf returns two snapshots for each backup: the volume, and then the manifest.
func snapshotsOf(all ...taken) (snapshots []restic.Snapshot) {
	for _, b := range all {
		id := fmt.Sprintf("%s-%d.", b.cluster, b.day)
		add := func(file string, tags []string) {
			snapshots = append(snapshots, restic.Snapshot{ID: id + file, Time: day(b.day), Hostname: Host(b.cluster), Paths: []string{"/" + file}, Tags: tags})
		}
		add("tar", append(Tags(id), VolumeTags(volume.Volume{Name: "pgdata", ID: b.lineage})...))
		add(ManifestFile, ManifestTags(api.Backup{ID: id, Time: day(b.day), Partial: b.partial}, Origin{Cluster: b.after, Time: day(1)},
			Contents{Saved: 1}))
	}
	return snapshots
}

func TestOnlyFinishedBackupsCount(t *testing.T) {
	whole := snapshotsOf(taken{cluster: "own", day: 1})
	if got := []int{len(List(whole, "")), len(List(whole[:1], "")), len(List(whole[1:], ""))}; !slices.Equal(got, []int{1, 0, 0}) {
		t.Errorf("whole, without its manifest, without its volume: %v", got)
	}
}

func TestFilesAreCountedAsEachFormatDoes(t *testing.T) {
	whole := snapshotsOf(taken{cluster: "own", day: 1})
	if count := tagValue(whole[1], "files"); count != "" {
		t.Errorf("a reader of format 1 would wait for %s snapshots of one file", count)
	}

	whole[1].Tags = append(Tags("own-1."), "files=1")
	if got := []int{len(List(whole, "")), len(List(whole[1:], ""))}; !slices.Equal(got, []int{1, 0}) {
		t.Errorf("format 1, whole and without its volume: %v", got)
	}
}

func TestExpired(t *testing.T) {
	own := func(n int) taken { return taken{cluster: "own", day: n} }
	const first = "own-1.tar own-1.cluster.json"
	for name, c := range map[string]struct {
		snapshots []restic.Snapshot
		want      string
	}{
		"the older":             {snapshotsOf(own(1), own(2)), first},
		"another cluster's":     {snapshotsOf(taken{cluster: "old", day: 1}, taken{cluster: "old", day: 2}, own(9)), ""},
		"the last whole":        {snapshotsOf(own(1), taken{cluster: "own", day: 2, partial: true}), ""},
		"before starting empty": {snapshotsOf(own(1), own(2), taken{cluster: "own", day: 3, lineage: "new"}), first},
		"abandoned":             {snapshotsOf(own(3), own(1))[:3], "own-1.tar"},
		"has lost a file":       {snapshotsOf(own(1), own(3))[1:], ""},
		"under way":             {snapshotsOf(own(1), own(3))[:3], ""},
	} {
		if got := strings.Join(Expired(c.snapshots, "own", api.BackupKeep{Last: 1}), " "); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
		if got := Expired(c.snapshots, "own", api.BackupKeep{All: true}); got != nil {
			t.Errorf("%s: all are to be kept, but got %q", name, got)
		}
	}
}

func TestThinningDayByDay(t *testing.T) {
	var snapshots []restic.Snapshot
	for n := 1; n <= 100; n++ {
		snapshots = append(snapshots, snapshotsOf(taken{cluster: "own", day: n})...)
		expired := Expired(snapshots, "own", api.DefaultBackupPolicy().Keep)
		snapshots = slices.DeleteFunc(snapshots, func(s restic.Snapshot) bool { return slices.Contains(expired, s.ID) })
	}

	var kept []string
	for _, b := range List(snapshots, "own") {
		kept = append(kept, b.Time.Format("Jan2"))
	}
	if got, want := strings.Join(kept, " "), "Apr10 Apr9 Apr8 Apr7 Apr6 Apr5 Apr4 Mar31 Mar29 Mar22 Feb28 Jan31"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestChoose(t *testing.T) {
	type request = api.BackupRestoreRequest
	old := func(n int) taken { return taken{cluster: "old", day: n} }
	restored := taken{cluster: "next", day: 3, after: "old"}
	partial := taken{cluster: "old", day: 2, partial: true}
	for name, c := range map[string]struct {
		all  []taken
		req  request
		want string // an ID, or a part of the error
	}{
		"newest":                    {[]taken{old(1), old(2)}, request{}, "old-2."},
		"by time":                   {[]taken{old(1), old(2), restored}, request{CopyRef: api.CopyRef{At: day(1)}}, "old-1."},
		"whole":                     {[]taken{old(1), partial}, request{}, "old-1."},
		"whole but old":             {[]taken{old(1), {cluster: "old", day: 9, partial: true}}, request{}, "much older"},
		"partial by ID":             {[]taken{old(1), partial}, request{CopyRef: api.CopyRef{ID: "old-2"}}, "old-2."},
		"partial with the volume":   {[]taken{old(1), partial}, request{CopyRef: api.CopyRef{Volume: "pgdata"}}, "old-2."},
		"no such volume":            {[]taken{old(1)}, request{CopyRef: api.CopyRef{Volume: "other"}}, "no such backup of volume other"},
		"deployed before restoring": {[]taken{old(1), {cluster: "own", day: 2}}, request{}, "--cluster old"},
		"named cluster":             {[]taken{old(1), {cluster: "own", day: 2}}, request{Cluster: "old"}, "old-1."},
		"lost twice":                {[]taken{old(1), restored}, request{}, "next-3."},
		"lost after a rehearsal":    {[]taken{old(1), restored, old(4)}, request{}, "several clusters"},
		"a spare backs up last":     {[]taken{old(1), old(2), restored}, request{}, "restored from old"},
		"alive after a rehearsal":   {[]taken{{cluster: "own", day: 1}, {cluster: "test", day: 2, after: "own"}}, request{}, "own-1."},
	} {
		chosen, _, err := Choose(List(snapshotsOf(c.all...), "own"), c.req)
		if got := fmt.Sprint(chosen.ID, err); !strings.Contains(got, c.want) {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestBackupWithoutServicesIsNotChosenUnasked(t *testing.T) {
	all := List(snapshotsOf(taken{cluster: "own", day: 1}, taken{cluster: "own", day: 2}), "own")
	all[1].Services = 2
	if _, _, err := Choose(all, api.BackupRestoreRequest{}); !strings.Contains(fmt.Sprint(err), "--at own-1.") {
		t.Errorf("got %v", err)
	}
}
