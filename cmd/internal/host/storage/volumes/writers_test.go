package volumes

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mobycontainer "github.com/moby/moby/api/types/container"
	mobyvolume "github.com/moby/moby/api/types/volume"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/process"
	"github.com/minictl/minictl/runtime/volume"
	"github.com/minictl/minictl/testing/need"
)

// writer is a container that mounts SOURCE[:ro] at /d. A source is a path, or a volume with an optional /subpath.
func writer(name, source string, labels map[string]string) *container.Spec {
	m := container.Mount{Type: "bind", Target: "/d"}
	if m.Source, m.ReadOnly = strings.CutSuffix(source, ":ro"); !filepath.IsAbs(source) {
		m.Name, m.Subpath, _ = strings.Cut(m.Source, "/")
		m.Type, m.Source = "volume", ""
	}
	return &container.Spec{ID: name, Name: name, Mounts: []container.Mount{m}, Config: &mobycontainer.Config{Labels: labels, Cmd: []string{name}}}
}

func replica(service, task, source string) *container.Spec {
	name := service + ".1." + task
	return writer(name, source, map[string]string{
		object.LabelTaskID: task, object.LabelTaskName: name, object.LabelServiceName: service, api.LabelStack: "shop",
	})
}

func composed(project, service, source string) *container.Spec {
	return writer(project+"-"+service+"-1", source, map[string]string{
		api.LabelComposeHash: "1", api.LabelComposeProject: project, api.LabelComposeService: service,
	})
}

func admit(v *Volumes, s *container.Spec, terms volume.MountRequirements) error {
	_, err := v.Runs.Admit(context.Background(), s, terms)
	return err
}

func busy(err error) bool {
	_, is := errors.AsType[*volume.BusyError](err)
	return is
}

func createWith(t *testing.T, v *Volumes, name, kind, device, o string) {
	t.Helper()
	options := map[string]string{"type": kind, "device": device, "o": o}
	_, err := v.Commands.VolumeCreate(t.Context(), mobyvolume.CreateRequest{Name: name, DriverOpts: options})
	must(t, err)
}

func TestOneWriterByStorage(t *testing.T) {
	v, dir := withData(t, t.TempDir()), t.TempDir()
	must(t, os.MkdirAll(dir+"/pg/wal", 0o700), os.Symlink("pg", dir+"/link"))
	createWith(t, v, "one", "none", dir+"/pg", "bind")
	createWith(t, v, "two", "none", dir+"/link", "bind")
	createWith(t, v, "nfs", "nfs", ":/pg", "addr=files")
	createWith(t, v, "below", "nfs", "files:/pg/wal", "")
	createWith(t, v, "beside", "nfs", "files:/pg2", "")

	for _, c := range []struct {
		a, b string
		same bool
	}{
		{"data", "data", true}, {"data", v.Storage.Path("data"), true}, {"data", "data/a", true},
		{"data/a", "data/b", false},
		{"one", "two", true}, {"one", dir + "/pg/wal", true}, {"one", "data", false}, {"data", "data:ro", false},
		{dir, dir + "/link/new", true}, {dir + "/pg", dir + "/pg2", false}, {"/run/a.sock", "/run/a.sock", false},
		{"nfs", "below", true}, {"nfs", "beside", false},
	} {
		for _, sources := range [][2]string{{c.a, c.b}, {c.b, c.a}} {
			old, next := writer("old", sources[0], nil), replica("db", "t", sources[1])
			must(t, admit(v, old, volume.MountRequirements{}))

			terms := volume.MountRequirements{Leaving: func(volume.Writer) bool { return true }}
			if err := admit(v, next, terms); busy(err) != c.same {
				t.Errorf("%s: %v", sources, err)
			}
			v.Mounter.Unmount(old)
			must(t, admit(v, next, terms))
			v.Mounter.Unmount(next)
		}
	}
}

func TestWhoMayShare(t *testing.T) {
	db := replica("shop_db", "t", "data")

	for name, c := range map[string]struct {
		runs, starts *container.Spec
		terms        volume.MountRequirements
		waits        bool
	}{
		"two plain containers":       {runs: writer("a", "data", nil), starts: writer("b", "data", nil)},
		"a plain one and a replica":  {runs: writer("a", "data", nil), starts: db},
		"two services":               {runs: replica("shop_dump", "o", "data"), starts: db},
		"compose's other service":    {runs: composed("shop", "dump", "data"), starts: db},
		"another project's namesake": {runs: composed("blog", "db", "data"), starts: db},
		"start-first":                {runs: replica("shop_db", "o", "data"), starts: db, terms: volume.MountRequirements{Overlaps: true}},
		"the same replica":           {runs: replica("shop_db", "o", "data"), starts: db, waits: true},
		"compose's container":        {runs: composed("shop", "db", "data"), starts: db, waits: true},
		"compose up beside a deploy": {runs: db, starts: composed("shop", "db", "data"), waits: true},
	} {
		v, runs := open(t, t.TempDir()), state.Container{Spec: *c.runs}
		runs.Status.State = mobycontainer.StateRunning
		// a new daemon
		must(t, v.table.db.Put(state.Volumes, "data", volume.Volume{Name: "data"}), v.Restore([]state.Container{runs}))

		if err := admit(v, c.starts, c.terms); busy(err) != c.waits {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// Renaming directories plays the mounting of a disk.
func TestDeviceIsRecognised(t *testing.T) {
	need.Root(t)

	v, dir := open(t, t.TempDir()), need.DiskDir(t)
	at, db, plain := dir+"/mnt", replica("db", "t", "data"), writer("plain", "data", nil)
	must(t, os.Mkdir(at, 0o700))
	createWith(t, v, "data", "none", at, "bind")
	id := v.Inventory.Instances()[0].ID

	run := func(s *container.Spec, ids map[string]string) error {
		defer v.Mounter.Unmount(s)
		return errors.Join(admit(v, s, volume.MountRequirements{Identities: ids}), v.Mounter.Mount(s))
	}
	want := func(what string, unmounted, same bool) {
		t.Helper()
		if c, _ := v.Inventory.Instance("data"); c.Unmounted != unmounted || (c.ID == id) != same {
			t.Errorf("%s: %+v", what, c)
		}
		if err := run(db, map[string]string{"data": id}); (err == nil) != (same && !unmounted) {
			t.Errorf("%s: the replica: %v", what, err)
		}
		if err := run(plain, nil); (err != nil) != unmounted {
			t.Errorf("%s: a plain container: %v", what, err)
		}
	}

	want("new", false, true)
	must(t, v.table.amend(v.table.find("data"), func(r *volume.Volume) { r.System = "that of the disk" }))
	must(t, os.Rename(at, dir+"/disk"))
	want("no mount point", true, true)
	v = restart(t, v)
	must(t, os.MkdirAll(at+"/lost+found", 0o700))
	want("an empty disk", true, true)
	must(t, os.WriteFile(at+"/stray", nil, 0o600))
	want("other files", false, false)
	must(t, os.RemoveAll(at), os.Rename(dir+"/disk", at))
	want("mounted again", false, true)
}

func TestFindSecondServers(t *testing.T) {
	const idlePid = math.MaxInt32 // no process has it, or the one below
	service := func(name, source string, pid int) state.Container {
		c := state.Container{Spec: *replica(name, "t", source)}
		c.Spec.Config.Cmd = []string{"worker"}
		if pid != 0 {
			c.Status.Status = container.Status{State: mobycontainer.StateRunning, Pid: pid, StartedAt: time.Now().Add(-time.Hour)}
		}
		return c
	}
	cfg := Config{Log: slog.New(slog.DiscardHandler), State: open(t, t.TempDir()).table.db, Dir: t.TempDir()}
	cfg.Processes = func(pid int) []process.Process {
		if pid == idlePid {
			return []process.Process{{}}
		}
		return []process.Process{{Written: []string{"/d/jobs"}}}
	}

	found, err := FindSecondServers(cfg, []state.Container{
		service("idle", "/srv/queue", idlePid), service("server", "/srv/queue", idlePid-1),
		service("reader1", "/srv/media", idlePid), service("reader2", "/srv/media", idlePid),
		service("running", "/srv/other", idlePid), service("stopped", "/srv/other", 0),
	})
	var got []string
	for _, second := range found {
		got = append(got, fmt.Sprint(second.Pair[0].Name, " ", second.Pair[1].Name, " ", second.Source, " ", second.IsCertain))
	}
	if want := []string{"idle.1.t server.1.t /srv/queue true", "running.1.t stopped.1.t /srv/other false"}; !slices.Equal(got, want) || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestSystemMountsCauseNoWaitOrWarning(t *testing.T) {
	for _, source := range []string{"/", "/dev", "/dev/shm", "/var/run", "/var/run/docker.sock", "/etc/localtime"} {
		for _, other := range []string{source, "/srv/data"} {
			v := open(t, t.TempDir())
			must(t, admit(v, replica("monitor", "t", source), volume.MountRequirements{}))
			if warnings, err := v.Runs.Admit(t.Context(), writer("other", other, nil),
				volume.MountRequirements{}); err != nil || warnings != nil {
				t.Errorf("%s beside %s: %q, %v", other, source, warnings, err)
			}
		}
	}
}

func TestRefusedStartTurnsNoOtherAway(t *testing.T) {
	v, dir := open(t, t.TempDir()), t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		first, second, backup := replica("a", "t", dir), replica("b", "t", dir), replica("backup", "t", dir)
		first.Config.Cmd = []string{"postgres", "-D", "/d"}
		second.Config.Cmd = first.Config.Cmd

		slowDisk := make(chan struct{})
		v.Runs.processRoot = func(int) string { return dir }
		v.Runs.processes = func(int) []process.Process { return nil }
		v.Runs.rootFS = func(_ context.Context, _ string, use func(string) error) error {
			<-slowDisk
			return use(dir)
		}
		must(t, admit(v, first, volume.MountRequirements{}))
		v.Runs.Started(first, 1)

		var secondErr, backupErr error
		go func() { secondErr = admit(v, second, volume.MountRequirements{}) }()
		synctest.Wait()
		go func() { backupErr = admit(v, backup, volume.MountRequirements{}) }()
		synctest.Wait()
		close(slowDisk)
		synctest.Wait()
		if !busy(secondErr) || backupErr != nil || len(v.Runs.running()) != 2 {
			t.Errorf("the second server: %v; the backup: %v", secondErr, backupErr)
		}
	})
}

func TestRestoreWaitsForReplicasAtADirectory(t *testing.T) {
	need.Root(t)
	v, dir := open(t, t.TempDir()), t.TempDir()+"/db"
	must(t, os.MkdirAll(dir+"/sub", 0o700))
	name := api.DirectoryVolumeName("shop", dir)
	createWith(t, v, name, "none", dir, "bind")
	records := []volume.Volume{{Name: name}}

	standalone := writer("standalone", dir, nil)
	must(t, admit(v, standalone, volume.MountRequirements{}))
	_, err := v.Arrivals.Revert("t1", records, 10, nil)
	wantConflict(t, "under a container that nothing stops", err)
	v.Runs.dismiss(standalone.ID)

	db := replica("shop_db", "1", dir+"/sub")
	must(t, admit(v, db, volume.MountRequirements{}))
	arrival, err := v.Arrivals.Revert("t2", records, 10, nil)
	must(t, err)
	if mounted := arrival.Vacate(); mounted != name || !v.Inventory.Instances()[0].Restoring {
		t.Errorf("while the replica runs, %q is in use: %+v", mounted, v.Inventory.Instances())
	}
	wantConflict(t, "a swap under the replica", arrival.Commit())

	v.Runs.dismiss(db.ID)
	if mounted := arrival.Vacate(); mounted != "" {
		t.Errorf("%s is still in use", mounted)
	}
	must(t, errors.Join(arrival.Commit(), arrival.Close()))
}

func TestCopyDoesNotLookUpOtherVolumes(t *testing.T) {
	const others = 20
	v := withData(t, t.TempDir())
	for i := range others + 1 {
		name := "data"
		if i < others {
			name = fmt.Sprint("other", i)
			_, err := v.Commands.VolumeCreate(t.Context(), mobyvolume.CreateRequest{Name: name})
			must(t, err)
		}
		spec := writer(name, name, nil)
		must(t, admit(v, spec, volume.MountRequirements{}))
		v.Runs.Started(spec, 1)
	}
	reading, err := v.Readings.Read("data")
	must(t, err)
	defer reading.Close()

	var ids []string
	total := testing.AllocsPerRun(1, func() { ids = v.Readings.Writers([]*Reading{reading}) })
	perLookUp := testing.AllocsPerRun(1, func() { v.Storage.place(container.Mount{Type: "volume", Name: "data"}) })
	if !slices.Equal(ids, []string{"data"}) || total > others/4*perLookUp {
		t.Errorf("found %v with %.0f allocations, and one look-up takes %.0f", ids, total, perLookUp)
	}
}
