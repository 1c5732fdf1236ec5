package snapshot

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/testing/need"
)

// deployProject adds the stack shop on a. Its service web writes to the named directories of the project's folder.
func (w *world) deployProject(directories ...string) (api.Stack, swarm.ServiceSpec) {
	stack := api.Stack{Name: "shop", StackSite: api.StackSite{Home: "a", Folder: w.t.TempDir()}}
	web := newDB("node.hostname==a")
	web.ID = "web"
	web.Spec.Name = "web"
	web.Spec.Labels = map[string]string{api.LabelStack: "shop"}
	web.Spec.TaskTemplate.ContainerSpec.Mounts = nil
	for _, name := range directories {
		m := mount.Mount{Type: mount.TypeBind, Source: stack.Folder + "/" + name, Target: "/" + name}
		must(w.t, os.Mkdir(m.Source, 0o700), os.WriteFile(m.Source+"/rows", []byte("1"), 0o600))
		web.Spec.TaskTemplate.ContainerSpec.Mounts = append(web.Spec.TaskTemplate.ContainerSpec.Mounts, m)
	}
	w.put(object.KeyService+"web", web)
	w.put(object.KeyStack+"shop", stack)
	return stack, web.Spec
}

// wantDirectories takes a backup, which must succeed and have the present state of exactly these directories.
func (w *world) wantDirectories(want ...string) Exports {
	w.t.Helper()
	w.pass(time.Second)
	began := time.Now()
	_, exports := w.backUp()

	var got []string
	for _, export := range exports.Open {
		for _, vol := range export.Volumes {
			if vol.BindSource != "" && !export.Time.Before(began) {
				got = append(got, vol.BindSource)
			}
		}
	}
	slices.Sort(got)
	if !slices.Equal(got, want) || len(exports.Missing)+len(exports.Outdated) > 0 {
		w.t.Errorf("the backup has %v, want %v. Its faults: %q, %q", got, want, exports.Missing, exports.Outdated)
	}
	return exports
}

func (w *world) wantLeftOut(exports Exports, name string) {
	w.t.Helper()
	if !strings.Contains(strings.Join(exports.LeftOut, "\n"), name) {
		w.t.Errorf("the backup does not name %s as left out: %q", name, exports.LeftOut)
	}
}

func TestDirectoryStaysInBackupsAfterComposeDown(t *testing.T) {
	need.Root(t)
	inWorld(t, func(t *testing.T, w *world) {
		stack, web := w.deployProject("uploads")
		uploads := stack.Folder + "/uploads"
		w.wantDirectories(uploads)

		_, err := w.Txn(t.Context(), store.Txn{Then: []store.Op{{Key: object.KeyService + "web", Delete: true}}})
		must(t, err)
		stack.Left = []swarm.ServiceSpec{web}
		w.put(object.KeyStack+"shop", stack)
		w.wantDirectories(uploads)
		if gaps, err := w.BackupGaps(t.Context()); err != nil || len(gaps.Overlapping)+len(gaps.Paths) > 0 {
			t.Errorf("the status looks at a removed service: %+v, %v", gaps, err)
		}

		t.Log("the project is deployed again, without that service")
		stack.Releases = []api.Release{{Number: 1, State: api.ReleaseDeployed}}
		w.put(object.KeyStack+"shop", stack)
		w.wantLeftOut(w.wantDirectories(), api.DirectoryVolumeName("shop", uploads))
	})
}

func TestDeletedDirectoryCostsNoOther(t *testing.T) {
	need.Root(t)
	inWorld(t, func(t *testing.T, w *world) {
		stack, _ := w.deployProject("cache", "uploads")
		cache, uploads := stack.Folder+"/cache", stack.Folder+"/uploads"
		w.wantDirectories(cache, uploads)

		must(t, os.RemoveAll(cache))
		w.wantLeftOut(w.wantDirectories(uploads), cache)

		t.Log("an empty directory in its place may be the mount point of a missing disk")
		must(t, os.Mkdir(cache, 0o700))
		name := api.DirectoryVolumeName("shop", cache)
		_, exports := w.backUp()
		if len(exports.Outdated) != 1 || !strings.HasSuffix(exports.Outdated[0], "minictl --node a volume rm "+name) {
			t.Errorf("the backup's faults are %q", exports.Outdated)
		}
		must(t, w.volumes("a").Commands.VolumeRemove(t.Context(), name, false))
		w.wantDirectories(cache, uploads)
	})
}

// bindDirectoryToDB gives db a directory on a besides its volumes, and returns the directory and the name of its volume.
func (w *world) bindDirectoryToDB() (dir, name string) {
	dir = w.t.TempDir() + "/index"
	must(w.t, os.Mkdir(dir, 0o700), os.WriteFile(dir+"/rows", []byte("1"), 0o600))
	db := newDB()
	db.Spec.TaskTemplate.ContainerSpec.Mounts = append(db.Mounts(), mount.Mount{Type: mount.TypeBind, Source: dir, Target: "/index"})
	w.put(object.KeyService+"db", db)
	binding := &object.Binding{Replica: object.Replica{Service: "db", Slot: 1}, Volume: dir, Node: "a", Host: "a", Used: true}
	w.put(binding.Key(), binding)
	return dir, api.DirectoryVolumeName("db", dir)
}

func TestVolumesAndDirectoriesAreCopiedTogether(t *testing.T) {
	need.Root(t)
	inWorld(t, func(t *testing.T, w *world) {
		dir, name := w.bindDirectoryToDB()
		w.pass(firstCopyDeadline)
		if newest := w.copies()[0]; !slices.Equal(newest.With, []string{name, "wal"}) {
			t.Errorf("the default copy is %+v", newest)
		}
		if exports := w.wantDirectories(dir); len(exports.Open) != 1 {
			t.Errorf("the backup has %d snapshots", len(exports.Open))
		}

		w.write("a", "2")
		must(t, os.WriteFile(dir+"/rows", []byte("2"), 0o600), w.restore(api.CopyRef{}, ""))
		w.wantRowsAndDirectory("a", dir)

		t.Log("an exclusion takes only the directory out of the backups")
		w.pass(firstCopyDeadline)
		w.wantDirectories(dir)
		db := newDB()
		db.Spec.TaskTemplate.ContainerSpec.Mounts = append(db.Mounts(), mount.Mount{Type: mount.TypeBind, Source: dir, Target: "/index"})
		db.Spec.Labels = map[string]string{api.LabelBackupExclude: "/index"}
		w.put(object.KeyService+"db", db)
		if exports := w.wantDirectories(); len(exports.Open) != 1 || !slices.Equal(exports.Open[0].Names(), []string{"data", "wal"}) {
			t.Errorf("the backup has %+v", exports.Open)
		}
	})
}

// wantRowsAndDirectory checks that all of db's data is bound to a host, and has its first rows.
func (w *world) wantRowsAndDirectory(host, dir string) {
	w.t.Helper()
	bindings, err := object.Bindings(w.t.Context(), w.Store, store.ReadFromLeader)
	must(w.t, err)
	for _, b := range bindings {
		place := dir
		if !b.IsDirectory() {
			place = w.volumes(host).Storage.Path(b.Volume)
		}
		if rows, _ := os.ReadFile(place + "/rows"); b.Node != host || string(rows) != "1" {
			w.t.Errorf("%s is on %s, with %q", b.Volume, b.Node, rows)
		}
	}
}

func TestRestoreOfADirectoryBringsTheVolumesAlong(t *testing.T) {
	need.Root(t)
	for _, loss := range []string{"none", "down", "left"} {
		inWorld(t, func(t *testing.T, w *world) {
			dir, name := w.bindDirectoryToDB()
			w.pass(firstCopyDeadline)
			w.endLeadership()
			switch loss {
			case "none":
				must(t, w.VolumeCopy(t.Context(), api.VolumeCopyRequest{Volume: name}, discardProgress{}))
			case "down":
				w.down.Store("a", true)
			case "left":
				w.down.Store("a", true)
				w.left.Store("a", true)
			}
			must(t, os.RemoveAll(dir)) // the hosts share one file system
			req := api.VolumeRestoreRequest{CopyRef: api.CopyRef{Volume: name}, To: "b", Detach: true}
			must(t, w.VolumeRestore(t.Context(), req, discardProgress{}))
			w.wantRowsAndDirectory("b", dir)
		})
	}
}
