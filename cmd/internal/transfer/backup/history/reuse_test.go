package history

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/transfer/backup/restic"
	"github.com/minictl/minictl/runtime/volume"
)

// repository takes backups as package backup does. A file's contents are its fingerprint.
type repository struct {
	snapshots []restic.Snapshot
	taken     int
	batchSize int // how many files share a snapshot, if more than one
}

func (r *repository) add(id string, files, tags []string) {
	snap := restic.Snapshot{ID: id + "/" + files[0], Time: day(1).Add(time.Duration(r.taken) * time.Hour), Hostname: Host("own"), Tags: tags}
	for _, file := range files {
		snap.Paths = append(snap.Paths, "/"+file)
	}
	r.snapshots = append(r.snapshots, snap)
}

// backUp saves a volume for each of the contents, and returns the backup's ID.
func (r *repository) backUp(contents ...string) string {
	r.taken++
	id := fmt.Sprint("b", r.taken)
	fingerprints := map[string]string{}
	for i, content := range contents {
		fingerprints[fmt.Sprint("volume-", i)] = content
	}

	reusable := FindReusable(r.snapshots, "own", fingerprints)
	changed := slices.DeleteFunc(slices.Sorted(maps.Keys(fingerprints)), func(file string) bool { return reusable[file] != Ref{} })
	for batch := range slices.Chunk(changed, max(r.batchSize, 1)) {
		tags := Tags(id)
		for _, file := range batch {
			tags = slices.Concat(tags, VolumeTags(volume.Volume{Name: file}), []string{FingerprintTag(file, fingerprints[file])})
		}
		r.add(id, batch, tags)
	}

	summary := api.Backup{ID: id, Time: day(1).Add(time.Duration(r.taken) * time.Hour)}
	files := Contents{Saved: len(changed), Reused: slices.Collect(maps.Values(reusable))}
	r.add(id, []string{ManifestFile}, ManifestTags(summary, Origin{}, files))
	return id
}

func (r *repository) forget(ids []string) {
	r.snapshots = slices.DeleteFunc(r.snapshots, func(snap restic.Snapshot) bool { return slices.Contains(ids, snap.ID) })
}

func (r *repository) contentsOf(b Backup) (contents []string) {
	for _, name := range b.Volumes {
		i := slices.IndexFunc(r.snapshots, func(snap restic.Snapshot) bool { return snap.ID == b.Snapshots[name] })
		for _, value := range tagValues(r.snapshots[i], "fingerprint") {
			if content, found := strings.CutPrefix(value, name+"/"); found {
				contents = append(contents, content)
			}
		}
	}
	return contents
}

func TestBackupsStayWholeWhenOthersGo(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var r repository
		want := map[string][]string{}
		t.Repeat(map[string]func(*rapid.T){
			"back up": func(t *rapid.T) {
				r.batchSize = rapid.IntRange(1, 3).Draw(t, "batch")
				contents := rapid.SliceOfN(rapid.SampledFrom([]string{"x", "y"}), 3, 3).Draw(t, "contents")
				want[r.backUp(contents...)] = contents
			},
			"remove": func(t *rapid.T) {
				id := fmt.Sprint("b", rapid.IntRange(0, r.taken).Draw(t, "backup"))
				r.forget(Removable(r.snapshots, []string{id}))
				delete(want, id)
			},
			"thin": func(t *rapid.T) {
				last := rapid.IntRange(1, 3).Draw(t, "last")
				all := List(r.snapshots, "own")
				r.forget(Expired(r.snapshots, "own", api.BackupKeep{Last: last}))
				for _, b := range all[min(last, len(all)):] {
					delete(want, b.ID)
				}
			},
			"": func(t *rapid.T) {
				all := List(r.snapshots, "own")
				isUsed := map[string]bool{}
				for _, b := range all {
					if got := r.contentsOf(b); !slices.Equal(got, want[b.ID]) {
						t.Fatalf("backup %s has %v, want %v", b.ID, got, want[b.ID])
					}
					for _, id := range b.Snapshots {
						isUsed[id] = true
					}
				}
				if len(all) != len(want) || len(isUsed) != len(r.snapshots) {
					t.Fatalf("%d of %d backups are listed, and use %d of %d snapshots", len(all), len(want), len(isUsed), len(r.snapshots))
				}
			},
		})
	})
}

func TestWhatIsReused(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*repository)
		want   bool
	}{
		"unchanged":                {func(*repository) {}, true},
		"reused before":            {func(r *repository) { r.backUp("x"); r.forget(Removable(r.snapshots, []string{"b1"})) }, true},
		"changed":                  {func(r *repository) { r.backUp("y") }, false},
		"of an unfinished backup":  {func(r *repository) { r.forget([]string{"b1/" + ManifestFile}) }, false},
		"before an unfinished one": {func(r *repository) { r.forget([]string{r.backUp("y") + "/" + ManifestFile}) }, false},
		"flawed":                   {func(r *repository) { r.snapshots[1].Tags = append(r.snapshots[1].Tags, "flawed=volume-0") }, false},
		"repaired":                 {func(r *repository) { r.snapshots[0].Original = "damaged" }, false},
		"another cluster's":        {func(r *repository) { r.snapshots[0].Hostname, r.snapshots[1].Hostname = Host("old"), Host("old") }, false},
	} {
		var r repository
		r.backUp("x")
		c.change(&r)
		if _, got := FindReusable(r.snapshots, "own", map[string]string{"volume-0": "x"})["volume-0"]; got != c.want {
			t.Errorf("%s: reused is %v", name, got)
		}
	}
}

func TestSnapshotIsReusedWholeOrNotAtAll(t *testing.T) {
	r := repository{batchSize: 2}
	r.backUp("x", "x", "x", "x")
	for name, c := range map[string]struct {
		fingerprints map[string]string
		want         string
	}{
		"unchanged":   {map[string]string{"volume-0": "x", "volume-1": "x", "volume-2": "x", "volume-3": "x"}, "0 1 2 3"},
		"one changed": {map[string]string{"volume-0": "x", "volume-1": "y", "volume-2": "x", "volume-3": "x"}, "2 3"},
		"one removed": {map[string]string{"volume-0": "x", "volume-1": "x", "volume-3": "x"}, "0 1"},
	} {
		reused := slices.Sorted(maps.Keys(FindReusable(r.snapshots, "own", c.fingerprints)))
		if got := strings.ReplaceAll(strings.Join(reused, " "), "volume-", ""); got != c.want {
			t.Errorf("%s: reused %s, want %s", name, got, c.want)
		}
	}
}

func TestBackupWithoutAReusedFileKeepsItsOthers(t *testing.T) {
	var r repository
	r.backUp("x", "old")
	r.backUp("x", "new")
	r.forget([]string{"b1/volume-0"})

	all := List(r.snapshots, "own")
	if len(all) != 1 || !all[0].Partial || !slices.Equal(all[0].Lost, []string{"volume-0"}) {
		t.Fatalf("got %v, want the second backup as a partial one", all)
	}
	if got := r.contentsOf(all[0]); !slices.Equal(got, []string{"new"}) {
		t.Errorf("it has %v", got)
	}
}
