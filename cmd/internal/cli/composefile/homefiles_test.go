package composefile

import (
	"archive/tar"
	"bytes"
	"os"
	"strings"
	"testing"
)

func TestMountsOfAnotherFolder(t *testing.T) {
	f := web("volumes: [./src:/www, './conf:/conf:ro', ./data:/data, {type: bind, source: ./own, target: /own, x-mount: host}, /www/cache]")
	f["compose.yaml"] += "name: shop"
	f["conf/a"], f["src/page"], f["src/sub/b"], f["src/cache/c"], f["data/.gitkeep"], f["own/a"] = "", "new", "b", "c", "", "a"
	r1, r2 := f.write(t), f.write(t)
	if err := os.Symlink(r1, r1+"-link"); err != nil {
		t.Fatal(err)
	}

	site := Site{Home: "host1", Folder: r1, Here: true}
	mountsFrom := func(dir string) []HomeMount { return serviceOf(t, mustTranslate(t, dir, site), "web").HomeMounts }
	if mounts := append(mountsFrom(r1), mountsFrom(r1+"-link")...); len(mounts) > 0 {
		t.Errorf("the home's own folder is compared: %v", mounts)
	}
	mounts := mountsFrom(r2)
	if len(mounts) != 1 || mounts[0].Path != "./src" {
		t.Fatalf("another folder compares %v", mounts)
	}

	compare := func(onHome files) *Application {
		var archive bytes.Buffer
		w := tar.NewWriter(&archive)
		for name, text := range sorted(onHome) {
			_ = w.WriteHeader(&tar.Header{Name: "www/" + name, Size: int64(len(text))})
			_, _ = w.Write([]byte(text))
		}
		_ = w.Close()

		app := &Application{}
		differing, isComplete := mounts[0].Differing(&archive)
		app.ReportHomeMount(mounts[0], differing, isComplete)
		return app
	}
	wantRefused(t, "the same files", compare(files{"page": "new", "sub/b": "b", "upload": "1"}), "")
	wantRefused(t, "edits", compare(files{"page": "old"}), "to ./src/page, ./src/sub/b do not arrive, because the mounted ./src is that of "+r1)
	wantUnapplied(t, "too much to read", compare(files{"a": strings.Repeat("x", maxCompared), "page": "new"}), "cannot tell whether ./src")
}

func TestNewMountFromAnotherFolder(t *testing.T) {
	site := Site{Home: "host1", Folder: "/srv/shop"}
	project := func(mounts string) string {
		f := web("volumes: [" + mounts + "]")
		f["src/page"], f["media/logo"] = "a", "b"
		return f.write(t)
	}
	site = running(site, mustTranslate(t, project("./src:/www"), site))

	withoutComparison := func(mounts string) *Application {
		app := mustTranslate(t, project(mounts), site)
		app.ReportHomeMount(serviceOf(t, app, "web").HomeMounts[0], nil, false)
		return app
	}
	wantUnapplied(t, "a deployed mount", withoutComparison("./src:/www"), "cannot tell whether ./src")
	wantRefused(t, "a new mount", withoutComparison("./media:/media"), "the files in ./media do not arrive")
}
