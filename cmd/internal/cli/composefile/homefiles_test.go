package composefile

import (
	"archive/tar"
	"bytes"
	"fmt"
	"os"
	"path"
	"strings"
	"testing"
	"time"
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
		return compareWithHome(t, mounts[0], onHome, time.Time{}, time.Time{}, "")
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
		app.ReportHomeMount(t.Context(), serviceOf(t, app, "web").HomeMounts[0], HomeComparison{})
		return app
	}
	wantUnapplied(t, "a deployed mount", withoutComparison("./src:/www"), "cannot tell whether ./src")
	wantRefused(t, "a new mount", withoutComparison("./media:/media"), "the files in ./media do not arrive")
}

// compareWithHome reports a mount whose files on the home were all changed at one time.
func compareWithHome(t *testing.T, m HomeMount, onHome files, changed, deployed time.Time, commit string) *Application {
	t.Helper()
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	if onHome["."] == "" {
		_ = w.WriteHeader(&tar.Header{Name: "www/", Typeflag: tar.TypeDir, ModTime: changed})
	}
	for name, text := range sorted(onHome) {
		_ = w.WriteHeader(&tar.Header{Name: path.Join("www", name), Size: int64(len(text)), ModTime: changed})
		_, _ = w.Write([]byte(text))
	}
	_ = w.Close()

	app := &Application{LastDeployed: deployed, LastCommit: commit}
	app.ReportHomeMount(t.Context(), m, m.Compare(t.Context(), &archive))
	return app
}

func TestOnlyEditsOfAHomeMountAreRefused(t *testing.T) {
	day := func(n int) time.Time { return time.Date(2020, 1, n, 0, 0, 0, 0, time.UTC) }
	f := web("volumes: [./data:/data, './certs:/certs:ro', ./dev.db:/db]")
	f[".gitignore"], f["data/acme.json"], f["data/conf"], f["data/.DS_Store"] = "*.db\ncerts", "", "first", "x"
	f["data/dev.db"], f["dev.db"], f["certs/key"] = "dev", "dev", "dev"
	dir := f.write(t)
	commitAll(t, dir, day(1))
	save(t, dir+"/data/conf", "second")
	commitAll(t, dir, day(3))

	site := onHome
	site.KeepsBinds = true
	mountsIn := func(dir string) []HomeMount { return serviceOf(t, mustTranslate(t, dir, site), "web").HomeMounts }
	mounts := mountsIn(dir)
	data, certs, db := mounts[0], mounts[1], mounts[2]
	const stays = "another version of ./data/conf"

	for name, c := range map[string]struct {
		mount            HomeMount
		onHome           files
		day              int
		refusal, warning string
	}{
		"placeholders and ignored files": {data, files{"conf": "second", "acme.json": "{}", "dev.db": "rows"}, 2, "", ""},
		"an ignored single file":         {db, files{".": "rows"}, 2, "", ""},
		"ignored and read-only":          {certs, files{"key": "real"}, 2, "", "another version of ./certs/key"},
		"edited after the home's":        {data, files{"conf": "first"}, 2, "the changes to ./data/conf do not", ""},
		"rewritten on the home":          {data, files{"conf": "other"}, 4, "", stays},
		"removed on the home":            {data, files{}, 4, "", stays},
	} {
		app := compareWithHome(t, c.mount, c.onHome, day(c.day), day(4), "")
		if c.refusal != "" {
			wantRefused(t, name, app, c.refusal)
		} else {
			wantUnapplied(t, name, app, c.warning)
		}
	}
	rewritten := files{"conf": "other"}
	wantRefused(t, "edited since the deploy, and rewritten", compareWithHome(t, data, rewritten, day(4), day(2), ""), "./data/conf do not")

	inClone := mountsIn(shallowClone(t, dir))[0]
	for _, running := range []string{"", "0123456789abcdef"} {
		if app := compareWithHome(t, inClone, rewritten, day(4), day(2), running); len(app.Doubts) != 1 {
			t.Errorf("a shallow clone without the commit %q has the doubts %q", running, app.Doubts)
		}
	}
	wantUnapplied(t, "a shallow clone of the running commit", compareWithHome(t, inClone, rewritten, day(4), day(4), "HEAD"), stays)
}

func TestReadOnlyHomeMountMustBeCompared(t *testing.T) {
	f := web("volumes: ['./migrations:/sql:ro']")
	f["migrations/1.sql"] = "create"
	dir := f.write(t)
	site := onHome
	site.KeepsBinds = true
	withoutComparison := func(site Site) *Application {
		app := mustTranslate(t, dir, site)
		app.ReportHomeMount(t.Context(), serviceOf(t, app, "web").HomeMounts[0], HomeComparison{})
		return app
	}

	first := withoutComparison(site)
	wantUnapplied(t, "a first deploy", first, "cannot tell whether ./migrations")
	wantRefused(t, "a later deploy", withoutComparison(running(site, first)), "changes to ./migrations would go unnoticed")
}

func TestEditAmongManyRewrittenFiles(t *testing.T) {
	day := func(n int) time.Time { return time.Date(2020, 1, n, 0, 0, 0, 0, time.UTC) }
	f := web("volumes: [./site:/www]")
	onHomeFiles := files{"z/last page": "first"}
	for i := range 300 {
		name := fmt.Sprint("page", i)
		f["site/"+name], onHomeFiles[name] = "first", "rewritten"
	}
	f["site/z/last page"] = "first"
	dir := f.write(t)
	commitAll(t, dir, day(1))
	save(t, dir+"/site/z/last page", "second")
	commitAll(t, dir, day(3))

	site := onHome
	site.KeepsBinds = true
	mount := serviceOf(t, mustTranslate(t, dir, site), "web").HomeMounts[0]
	wantRefused(t, "an edit", compareWithHome(t, mount, onHomeFiles, day(4), day(2), ""), "the changes to ./site/z/last page do not")
	wantUnapplied(t, "no edit", compareWithHome(t, mount, onHomeFiles, day(5), day(4), ""), "another version of ./site/page0")

	deployed := running(site, mustTranslate(t, dir, site))
	withoutComparison := func(lastDeployed time.Time) *Application {
		app := mustTranslate(t, dir, deployed)
		app.LastDeployed = lastDeployed
		app.ReportHomeMount(t.Context(), serviceOf(t, app, "web").HomeMounts[0], HomeComparison{})
		return app
	}
	wantRefused(t, "an edit that cannot be compared", withoutComparison(day(2)), "changes to ./site would go unnoticed")
	wantUnapplied(t, "no edit, and no comparison", withoutComparison(day(4)), "cannot tell whether ./site")

	save(t, dir+"/site/page7", "not committed")
	wantRefused(t, "an uncommitted edit", compareWithHome(t, mount, onHomeFiles, day(5), day(4), ""), "the changes to ./site/page7 do not")
}
