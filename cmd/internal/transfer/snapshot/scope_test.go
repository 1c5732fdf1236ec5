package snapshot

import (
	"fmt"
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
	"github.com/minictl/minictl/cmd/internal/transfer"
)

func (w *world) wantSaved(want string) Exports {
	w.t.Helper()
	_, exports := w.backUp()
	var names []string
	for _, export := range exports.Open {
		names = append(names, strings.Join(export.Names(), "+"))
	}
	if got := strings.Join(names, " "); got != want {
		w.t.Errorf("the backup has %q, want %q: %+v", got, want, exports)
	}
	return exports
}

func (w *world) excludeFromDB(targets string) {
	db := newDB()
	db.Spec.Labels = map[string]string{api.LabelBackupExclude: targets}
	w.put(object.KeyService+"db", db)
}

func TestBackupHasVolumesWithoutCopies(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.create("a", "unused")
		w.pass(time.Second)
		sizes, err := w.BackupSizes(t.Context())
		if err != nil || len(sizes.Volumes) != 2 || sizes.Volumes[0].Name != "data" || sizes.Volumes[0].Size <= 0 {
			t.Errorf("the sizes are %+v, %v", sizes, err)
		}

		saved, exports := w.backUp()
		if len(exports.Open) != 1 || !slices.Equal(exports.LeftOut, []string{"volume unused: it has no copies"}) {
			t.Fatalf("got %+v", exports)
		}
		w.write("a", "2")
		must(t, w.Import(t.Context(), saved, api.VolumeRestoreRequest{CopyRef: api.CopyRef{Volume: "data"}}, discardProgress{}))
		w.wantRows("a 1 1")
	})
}

func TestNamesakeIsLeftOutWithItsHost(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.create("b", "data")
		w.pass(time.Second)
		exports := w.wantSaved("data+wal")
		if !slices.Equal(exports.LeftOut, []string{"volume data: the one on b has no copies"}) {
			t.Errorf("the backup leaves out %q", exports.LeftOut)
		}
	})
}

func TestBackupFailsWithoutAVolumesHost(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.down.Store("a", true)
		if exports := w.wantSaved(""); len(exports.Missing) != 2 {
			t.Errorf("got %+v", exports)
		}
	})
}

func TestExcludedVolume(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.excludeFromDB("/other, /wal/")
		w.schedule(time.Hour, api.CopyOptions{})
		if with := w.copies()[0].With; len(with) > 0 {
			t.Errorf("the scheduled copy also has %v", with)
		}
		exports := w.wantSaved("data")
		if !slices.Equal(exports.LeftOut, []string{"volume wal: its services exclude it"}) {
			t.Errorf("left out: %v", exports.LeftOut)
		}

		t.Log("one service cannot exclude what another writes")
		other := newDB()
		other.ID = "other"
		other.Spec.Name = "other"
		w.put(object.KeyService+"other", other)
		wal, _ := w.volumes("a").Inventory.Instance("wal")
		w.bind("other", "a", wal)
		w.wantSaved("data+wal")

		t.Log("an exclusion ends the backups of a volume that has copies by now")
		must(t, w.VolumeSchedule(t.Context(), api.CopySchedule{Volume: "data"}))
		_, err := w.Txn(t.Context(), store.Txn{Then: []store.Op{{Key: object.KeyService + "other", Delete: true}}})
		must(t, err)
		w.wantSaved("data")
	})
}

func TestRemovedVolumeLeavesLaterBackups(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.wantSaved("data+wal")
		_, err := w.Txn(t.Context(), store.Txn{Then: []store.Op{{Key: object.KeyService + "db", Delete: true}}})
		must(t, err)
		w.wantSaved("data+wal")

		must(t, w.volumes("a").Commands.VolumeRemove(t.Context(), "wal", false))
		w.pass(time.Second)
		w.wantSaved("data")
	})
}

func TestLastCopyOfARemovedVolumeEntersNoBackup(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.schedule(time.Hour, api.CopyOptions{})
		_, err := w.Txn(t.Context(), store.Txn{Then: []store.Op{{Key: object.KeyService + "db", Delete: true}}})
		must(t, err, w.copy(api.CopyOptions{}))
		for _, name := range []string{"data", "wal"} {
			must(t, w.volumes("a").Commands.VolumeRemove(t.Context(), name, false))
		}
		w.pass(time.Second)

		if exports := w.wantSaved(""); len(exports.LeftOut)+len(exports.Missing)+len(exports.Outdated) > 0 {
			t.Errorf("got %+v", exports)
		}
		if len(w.copies()) == 0 {
			t.Error("the copies are gone too")
		}
	})
}

func TestBindMountsInBackups(t *testing.T) {
	const atHome = "node.hostname==a"
	bind := func(source string) mount.Mount {
		return mount.Mount{Type: mount.TypeBind, Source: source, Target: "/m"}
	}
	directory := mount.Mount{Type: mount.TypeVolume, Source: "pg", VolumeOptions: &mount.VolumeOptions{
		DriverConfig: &mount.Driver{Options: map[string]string{"type": "none", "o": "bind", "device": "/srv/shop/data/pg"}},
	}}

	for name, c := range map[string]struct {
		mounts     []mount.Mount
		labels     map[string]string
		constraint string
		boundTo    string
		want       string // the directories in backups, and the paths that need a choice
	}{
		"in the project":       {mounts: []mount.Mount{bind("/srv/shop/data")}, constraint: atHome, want: "[/srv/shop/data] []"},
		"beside the project":   {mounts: []mount.Mount{bind("/srv/shared")}, constraint: atHome, want: "[/srv/shared] []"},
		"nested":               {mounts: []mount.Mount{bind("/srv/shop/a/b"), bind("/srv/shop/a")}, constraint: atHome, want: "[/srv/shop/a] []"},
		"absolute":             {mounts: []mount.Mount{bind("/srv/shopping")}, constraint: atHome, want: "[/srv/shopping] []"},
		"on other hosts too":   {mounts: []mount.Mount{bind("/srv/shop/data")}, boundTo: "b", want: "[/srv/shop/data /srv/shop/data] []"},
		"only on another host": {mounts: []mount.Mount{bind("/srv/shop/data")}, constraint: "node.hostname==b", want: "[/srv/shop/data] []"},
		"around a volume":      {mounts: []mount.Mount{bind("/srv/shop/data"), directory}, constraint: atHome, want: "[] [/srv/shop/data]"},
		"read-only":            {mounts: []mount.Mount{{Type: mount.TypeBind, Source: "/srv/media", ReadOnly: true}}, want: "[] []"},
		"of the system": {
			mounts: []mount.Mount{bind("/var/run/docker.sock"), bind("/dev/dri"), bind("/run/dbus"), bind("/etc/localtime")}, want: "[] []",
		},
		"excluded": {
			mounts: []mount.Mount{bind("/srv/media"), bind("/srv/shop/a")}, labels: map[string]string{api.LabelBackupExclude: "/m"}, want: "[] []",
		},
		"of a cache": {mounts: []mount.Mount{bind("/srv/media")}, labels: map[string]string{"io.minictl.volumes": "anywhere"}, want: "[] []"},
	} {
		web := newDB(strings.Fields(c.constraint)...)
		web.Spec.Labels = map[string]string{api.LabelStack: "shop"}
		for key, value := range c.labels {
			web.Spec.Labels[key] = value
		}
		web.Spec.TaskTemplate.ContainerSpec.Mounts = c.mounts

		site := api.StackSite{Home: "a", Folder: "/srv/shop", RelativeMounts: map[string]api.RelativeMount{"../shared": {State: api.MountHost}}}
		bindings := []*object.Binding{{Replica: object.Replica{Service: "db"}, Volume: "/srv/shop/data", Node: c.boundTo}}
		v := &view{
			View:   transfer.View{Services: map[string]*object.Service{"db": &web}, Directories: bindings},
			stacks: []*object.Stack{{Stack: api.Stack{Name: "shop", StackSite: site}}},
		}
		for _, host := range []string{"a", "b"} {
			v.Nodes = append(v.Nodes, object.Node{Node: swarm.Node{ID: host, Description: swarm.NodeDescription{Hostname: host}}})
		}
		v.hostDirectories = v.bindMounts().directories()

		var saved, undecided []string
		for _, dir := range v.hostDirectories {
			saved = append(saved, dir.path)
		}
		for _, m := range v.gaps().Overlapping {
			undecided = append(undecided, m.Source)
		}
		if got := fmt.Sprint(saved, undecided); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestMountThatLeadsOutOfADirectoryIsNotInBackups(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		folder := t.TempDir()
		must(t, os.Mkdir(folder+"/uploads", 0o700), os.Symlink(t.TempDir(), folder+"/pg"))
		web := newDB("node.hostname==a")
		web.ID = "web"
		web.Spec.Name = "web"
		web.Spec.Labels = map[string]string{api.LabelStack: "shop"}
		web.Spec.TaskTemplate.ContainerSpec.Mounts = []mount.Mount{
			{Type: mount.TypeBind, Source: folder, Target: "/app"},
			{Type: mount.TypeBind, Source: folder + "/uploads", Target: "/uploads"},
			{Type: mount.TypeBind, Source: folder + "/pg", Target: "/pg"},
		}
		w.put(object.KeyService+"web", web)
		w.put(object.KeyStack+"shop", api.Stack{Name: "shop", StackSite: api.StackSite{Home: "a", Folder: folder}})

		sizes, err := w.BackupSizes(t.Context())
		if err != nil || !slices.Equal(sizes.Files, []string{folder + "/pg"}) {
			t.Errorf("the sizes are %+v, %v", sizes, err)
		}
		_, exports := w.backUp()
		isNamed := slices.Contains(exports.LeftOut, "bind mount "+folder+"/pg: it has no copies")
		if !isNamed || !slices.Equal(exports.Files, []string{folder + "/pg"}) {
			t.Errorf("the backup leaves out %v, and warns of %v", exports.LeftOut, exports.Files)
		}
	})
}

func TestBackupReplacesItsCopyOnTheVolumesNewHost(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		backupCopies := func() []api.VolumeCopy {
			return slices.DeleteFunc(w.copies(), func(c api.VolumeCopy) bool { return c.Reason != api.CopyBackup })
		}
		w.wantSaved("data+wal")
		home := backupCopies()[0].Host
		must(t, w.move(home))
		w.pass(time.Second)

		w.wantSaved("data+wal")
		if hosts := keptOn(backupCopies()); len(hosts) != 1 || hosts == home {
			t.Errorf("the volume is on %s, and the copies for backups are on %s", home, hosts)
		}
	})
}

func TestBackupKeepsItsLastCopyBeforeALoss(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.wantSaved("data+wal")
		first := w.copies()[0]
		must(t, w.move(first.Host), os.Remove(w.volumes(first.Host).Storage.Path("wal")+"/rows"))
		w.pass(time.Second)

		w.wantSaved("data+wal")
		if !slices.ContainsFunc(w.copies(), func(c api.VolumeCopy) bool { return c.ID == first.ID }) {
			t.Error("the last copy with the data of wal is gone")
		}
	})
}
