package volumes

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	mobycontainer "github.com/moby/moby/api/types/container"

	"github.com/minictl/minictl/cmd/internal/api/filters"
	"github.com/minictl/minictl/cmd/internal/pkg/undo"
	"github.com/minictl/minictl/cmd/internal/services/object"
	"github.com/minictl/minictl/runtime/container"
	"github.com/minictl/minictl/runtime/volume"
)

func save(t *testing.T, file, content string) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(content), 0o644))
}

// createTask creates a task of db with one anonymous volume, which its image fills with the file conf.
func createTask(t *testing.T, v *Volumes, name string) *container.Spec {
	t.Helper()
	root := t.TempDir()
	save(t, filepath.Join(root, name, "conf"), "default")
	v.Mounter.rootFS = func(_ context.Context, _ string, fn func(string) error) error { return fn(root) }

	s := user(name, true, name)
	s.Name = "db.1." + name
	s.Config = &mobycontainer.Config{Labels: map[string]string{
		object.LabelTaskName: s.Name, object.LabelTaskID: name, object.LabelServiceName: "db",
	}}
	must(t, v.Lifecycle.Take(s, &undo.Steps{}), v.Mounter.Fill(t.Context(), s))
	return s
}

func TestATasksDataOutlivesIt(t *testing.T) {
	v := open(t, t.TempDir())
	for name, run := range map[string]func(dir string){
		"idle":    func(string) {},
		"started": func(dir string) { must(t, os.Chmod(dir+"/conf", 0o600), os.Mkdir(dir+"/cache", 0o755)) },
		"added":   func(dir string) { save(t, dir+"/sub/rows", "") },
		"edited":  func(dir string) { save(t, dir+"/conf", "another setting") },
		"asked":   func(dir string) { save(t, dir+"/rows", "1") },
	} {
		s := createTask(t, v, name)
		run(v.Storage.Path(name))
		v.Lifecycle.Drop(s, container.Status{RemoveVolumes: name == "asked"})
	}

	v = restart(t, v)
	all, labelled := names(t, v, nil), names(t, v, filters.Set{"label": {labelKeptService + "=db": true}})
	if all != "added edited" || labelled != all {
		t.Errorf("%q are left, and %q have the label", all, labelled)
	}

	if got := v.Warnings(); got != nil {
		t.Error(got)
	}
	must(t, v.table.amend(v.table.find("added"), func(r *volume.Volume) { r.Labels[labelKeptSize] = "2000000000" }))
	if got := v.Warnings(); len(got) != 1 {
		t.Errorf("of 2 GB it says %q", got)
	}
}

func TestACrashLoopFillsNoDisk(t *testing.T) {
	v, began := open(t, t.TempDir()), time.Unix(1, 0)
	end := func(name string, st container.Status) (kept bool) {
		s := createTask(t, v, name)
		save(t, v.Storage.Path(name)+"/rows", "1")
		s.Created, s.Mounts[0].Target = began, "/d"
		v.Lifecycle.Drop(s, st)
		return v.table.find(name) != nil
	}

	late := began.Add(time.Hour)
	for i := range keptCrashes {
		end(fmt.Sprint("update", i), container.Status{ManuallyStopped: true, FinishedAt: late})
	}
	for i := range keptCrashes + 2 {
		if kept := end(fmt.Sprint("crash", i), container.Status{ExitCode: 1, FinishedAt: began}); kept != (i < keptCrashes) {
			t.Errorf("crash %d is kept: %t", i, kept)
		}
	}

	for name, c := range map[string]struct {
		container.Status
		kept bool
	}{
		"restarted": {container.Status{ExitCode: 1, StartedAt: late, FinishedAt: late}, true},
		"stopped":   {container.Status{ManuallyStopped: true, FinishedAt: began}, true},
		"power-cut": {container.Status{Interrupted: true, FinishedAt: began}, true},
		"exit-0":    {container.Status{FinishedAt: began}, false},
		"unhealthy": {container.Status{ManuallyStopped: true, NeverHealthy: true, FinishedAt: late}, false},
		"ill":       {container.Status{ManuallyStopped: true, Health: &mobycontainer.Health{FailingStreak: 3}, FinishedAt: began}, false},
	} {
		if kept := end(name, c.Status); kept != c.kept {
			t.Errorf("%s is kept: %t", name, kept)
		}
	}

	worked := createTask(t, v, "inherited")
	save(t, v.Storage.Path("inherited")+"/rows", "1")
	worked.Created, worked.Mounts[0].Target = began, "/d"
	successor := *worked
	successor.ID = "successor"
	must(t, v.Lifecycle.Take(&successor, &undo.Steps{}))
	v.Lifecycle.Drop(worked, container.Status{ManuallyStopped: true, FinishedAt: late})
	v.Lifecycle.Drop(&successor, container.Status{ExitCode: 1, FinishedAt: began})
	if v.table.find("inherited") == nil {
		t.Error("a crash has removed the data of the task before")
	}
}

func TestUndoRemovesOnlyWhatItMade(t *testing.T) {
	for _, crash := range []bool{false, true} {
		v := open(t, t.TempDir())
		files := []string{
			v.Storage.Path("data") + "/rows",
			v.Storage.Path("beside") + ".bak/rows",
			v.Storage.Path("meanwhile") + "/rows",
		}
		save(t, files[0], "1")
		save(t, files[1], "1")

		var u undo.Steps
		must(t, v.Lifecycle.Take(user("c1", false, "data", "beside", "meanwhile", "new"), &u))
		save(t, files[2], "1")

		if crash {
			v = restart(t, v)
		} else if u.Run(t.Context()); names(t, v, nil) != "meanwhile" {
			t.Errorf("after the undo: %s", names(t, v, nil))
		}

		for _, file := range files {
			_, err := os.Stat(file)
			must(t, err)
		}
		if v.Storage.local.Exists("new") {
			t.Errorf("crash %t: the new volume is left", crash)
		}
	}
}
