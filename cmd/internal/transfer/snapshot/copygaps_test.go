package snapshot

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/testing/need"
)

// mountPaths replaces db with a service on a that writes to some paths.
func (w *world) mountPaths(paths ...string) object.Service {
	db := newDB("node.hostname==a")
	db.Spec.TaskTemplate.ContainerSpec.Mounts = nil
	for _, source := range paths {
		m := mount.Mount{Type: mount.TypeBind, Source: source, Target: "/" + filepath.Base(source)}
		db.Spec.TaskTemplate.ContainerSpec.Mounts = append(db.Mounts(), m)
	}
	w.put(object.KeyService+"db", db)
	return db
}

func (w *world) wantUncopied(when, want string) {
	w.t.Helper()
	w.pass(firstCopyDeadline)
	gaps, err := w.BackupGaps(w.t.Context())
	stored, storedErr := object.CopyGaps(w.t.Context(), w.Store, store.ReadLocal)
	must(w.t, err, storedErr)

	var targets []string
	for _, m := range gaps.Uncopied {
		targets = append(targets, m.Target)
	}
	if got := strings.Join(targets, " "); got != want || len(stored) != len(targets) {
		w.t.Errorf("%s: got %q and %d stored gaps, want %q", when, got, len(stored), want)
	}
}

func TestWrittenFileIsAGap(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		dir := t.TempDir()
		conf, data := dir+"/app.conf", dir+"/app.db"
		write := func(file string) {
			must(t, os.WriteFile(file, nil, 0o600), os.Chtimes(file, time.Now(), time.Now()))
		}
		start := func() {
			mounts := []container.MountPoint{{Source: conf, RW: true}, {Source: data, RW: true}}
			w.containers.Store(&[]container.Summary{{State: container.StateRunning, Created: time.Now().Unix(), Mounts: mounts}})
		}
		write(conf)
		write(data)
		start()
		db := w.mountPaths(conf, data)
		w.wantUncopied("before a write", "")

		write(data)
		w.wantUncopied("after a write", "/app.db")
		start()
		w.wantUncopied("with a new container", "/app.db")

		db.Spec.Labels = map[string]string{api.LabelBackupExclude: "/app.db"}
		w.put(object.KeyService+"db", db)
		w.wantUncopied("after an exclusion", "")
	})
}

func TestDirectoryThatCannotBeCopiedIsAGap(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		root := filepath.Dir(w.host("a").cfg.Dir)
		db := w.mountPaths(root)
		w.wantUncopied("with minictl's own data", "/"+filepath.Base(root))

		db.Spec.TaskTemplate.ContainerSpec.Mounts[0].ReadOnly = true
		w.put(object.KeyService+"db", db)
		w.wantUncopied("read-only", "")
	})
}

func TestLinkOutOfADirectoryIsAGap(t *testing.T) {
	need.Root(t)
	inWorld(t, func(t *testing.T, w *world) {
		dir := t.TempDir()
		must(t, os.Symlink(t.TempDir(), dir+"/media"))
		w.mountPaths(dir, dir+"/media")
		w.wantUncopied("with a link", "/media")

		must(t, os.Remove(dir+"/media"), os.Mkdir(dir+"/media", 0o700))
		w.wantUncopied("with a directory", "")
	})
}

func TestAnonymousVolumesAndOverlapsAreUncopied(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		db := w.mountPaths("/srv/media")
		onDevice := &mount.VolumeOptions{DriverConfig: &mount.Driver{Options: map[string]string{"type": "none", "o": "bind", "device": "/srv/media/a"}}}
		db.Spec.TaskTemplate.ContainerSpec.Mounts = append(db.Mounts(),
			mount.Mount{Type: mount.TypeVolume, Source: "a", Target: "/a", VolumeOptions: onDevice})
		w.put(object.KeyService+"db", db)
		w.put(object.KeyTask+"t", object.Task{ID: "t", Name: "db", Slot: 1, Node: "a", Desired: swarm.TaskStateRunning})
		w.put(object.KeyStatus+"t", object.Status{Node: "a", State: swarm.TaskStateRunning, Anonymous: map[string]string{"/declared": "f00"}})
		want := func(when string, count int) {
			t.Helper()
			if gaps, err := w.BackupGaps(t.Context()); len(gaps.Uncopied) != count || err != nil {
				t.Errorf("%s: got %+v, %v", when, gaps.Uncopied, err)
			}
		}
		want("undecided", 2)

		db.Spec.Labels = map[string]string{api.LabelBackupExclude: "/media,/declared"}
		w.put(object.KeyService+"db", db)
		want("excluded", 0)
	})
}
