package handback

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/swarm"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/cli/composefile"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// folder makes the directory of a project, with files by their paths.
func folder(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "acme")
	for name, text := range files {
		file := filepath.Join(dir, name)
		must(t, errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(text), 0o644)))
	}
	return dir
}

// release stands in for a cluster that runs a project.
type release struct {
	app   *composefile.Application
	files api.StackFiles
}

var stored = api.StackVariables{Variables: []api.Variable{{Name: "STORED", Value: "daisy"}}}

// deploy translates a project as minictl deploy --keep-secrets does. running may be nil.
func deploy(t *testing.T, o composefile.Options, running *release) *release {
	t.Helper()
	o.Name = "acme"
	o.Stored = func(string) (api.StackVariables, error) { return stored, nil }
	project, err := composefile.Load(t.Context(), o)
	must(t, err)

	existing := &composefile.ExistingData{KeepsSecrets: true}
	if running != nil {
		existing.Services = running.app.Specs()
		existing.RelativeMounts = running.app.RelativeMounts
		existing.KeepsAttributes = true
		for _, spec := range running.app.Configs {
			existing.Configs = append(existing.Configs, swarm.Config{Spec: spec})
		}
	}
	app, err := project.Application(composefile.Site{Home: "host1", ExistingData: existing})
	must(t, err)

	source := project.Source()
	composefile.AddInputs(&source, app.Inputs(nil)...)
	return &release{app: app, files: api.StackFiles{Release: 1, Source: source, Services: app.Specs()}}
}

// handBack returns a new directory with the release's files, and the report.
func (r *release) handBack(t *testing.T) (dir, report string) {
	t.Helper()
	p, err := assemble("acme", r.files, stored, func(name string) (swarm.ConfigSpec, error) {
		if i := slices.IndexFunc(r.app.Configs, func(c swarm.ConfigSpec) bool { return c.Name == name }); i >= 0 {
			return r.app.Configs[i], nil
		}
		return swarm.ConfigSpec{}, errdefs.ErrNotFound
	})
	must(t, err)
	dir = filepath.Join(t.TempDir(), "back")
	_, err = write(t.Context(), dir, p.tree)
	must(t, err)
	return dir, p.report("back", nil)
}

// filesIn returns the contents of a directory's files and links, by path.
func filesIn(t *testing.T, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	must(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			data, err := os.ReadFile(filepath.Join(dir, name))
			files[name] = string(data)
			return err
		}
		return err
	}))
	return files
}

func wantParts(t *testing.T, got string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(strings.Join(strings.Fields(got), " "), part) {
			t.Errorf("no %q in\n%s", part, got)
		}
	}
}

func TestDeployFromThereChangesNothing(t *testing.T) {
	dir := folder(t, map[string]string{
		"compose.yaml": "\ufeff# ${STORED}\r\n" + `
include: ["${PART:-parts}/db.yaml"]
services:
  web:
    build: src
    extends: {file: base/web.yaml, service: web}
    env_file: .env
    label_file: labels
    secrets: [key]
    configs: [motd]
    volumes: [./conf:/conf:ro, cache:/conf/a/cache, ./app.ini:/app.ini, ./synced:/synced, ./uploads:/uploads,
      {type: bind, source: ./state.db, target: /state.db, x-mount: data}]
  debug: {image: busybox, profiles: [debug]}
volumes: {cache: {}}
secrets: {key: {file: key.txt}}
configs: {motd: {file: motd}}
`,
		"prod.yaml":        "services: {web: {hostname: '${STORED}'}}",
		"parts/db.yaml":    "{include: [more.yaml], services: {db: {image: db, volumes: ['./db.conf:/db.conf:ro']}}}",
		"parts/more.yaml":  "services: {more: {image: more}}",
		"parts/db.conf":    "",
		"base/web.yaml":    "services: {web: {extends: {file: common.yaml, service: common}}}",
		"base/common.yaml": "services: {common: {init: true}}",
		"labels":           "a=b",
		"motd":             "hello",
		"conf/run.sh":      "run",
		"conf/z/private":   "private",
		"app.ini":          "ini",
		"synced/a":         "a",
		"state.db":         "rows",
		"src/Dockerfile":   "FROM busybox",
		"key.txt":          "tulip",
		".env":             "STORED=daisy",
	})
	t.Chdir(dir)
	must(t, errors.Join(os.Chmod("conf/run.sh", 0o755), os.Chmod("conf/z/private", 0o600), os.Chmod("key.txt", 0o400),
		os.Symlink("run.sh", "conf/link")))
	options := composefile.Options{Files: []string{"compose.yaml", "prod.yaml"}, Profiles: []string{"debug"}}
	first := deploy(t, options, nil)

	back, report := first.handBack(t)
	wantParts(t, report, "key.txt a secret", "src the sources of a build", "uploads stays in its volume", "state.db is empty here",
		"this deploy changes nothing: cd back minictl deploy -p acme -f compose.yaml -f prod.yaml --profile debug --no-build --keep-secrets")
	want := filesIn(t, dir)
	want["state.db"] = ""
	for _, name := range []string{".env", "key.txt", "src/Dockerfile"} {
		delete(want, name)
	}
	if got := filesIn(t, back); !reflect.DeepEqual(got, want) {
		t.Errorf("got the files\n%q\nwant\n%q", got, want)
	}
	for name, mode := range map[string]fs.FileMode{".": 0o700, "conf/z/private": 0o600} {
		if info, err := os.Stat(filepath.Join(back, name)); err != nil || info.Mode().Perm() != mode {
			t.Errorf("%s is %v, want the mode %o: %v", name, info, mode, err)
		}
	}

	t.Chdir(back)
	second := deploy(t, options, first)
	if !reflect.DeepEqual(second.app.Specs(), first.app.Specs()) || len(second.app.Secrets) > 0 {
		t.Errorf("the deploy from there has %d new secrets, or other specs than the first", len(second.app.Secrets))
	}
	if _, again := second.handBack(t); again != report {
		t.Errorf("after a deploy from there, the report is\n%s\nwant\n%s", again, report)
	}
}

func TestReportNamesWhatADeployNeeds(t *testing.T) {
	t.Setenv("FROM_SHELL", "x")
	dir := folder(t, map[string]string{
		"compose.yaml": `
include: [../other.yaml, large.yaml]
services:
  web:
    image: web:${TAG}
    environment: [FROM_SHELL]
    env_file: [web.env, .env]
    secrets: [key]
    volumes: [./conf:/conf:ro, ./.env:/.env:ro, ../shared:/shared:ro, ./synced:/synced]
secrets: {key: {file: conf/key}}
`,
		"../other.yaml": "services: {other: {image: other}}",
		"../prod.yaml":  "services: {web: {init: true}}",
		"../shared/a":   "a",
		"large.yaml":    "services: {large: {image: large}}\n#" + strings.Repeat("x", api.MaxProjectData),
		".env":          "TAG=tulip",
		"web.env":       "TOKEN=tulip",
		"conf/key":      "tulip",
		"conf/public":   "public",
		"synced/a":      "a",
	})
	t.Chdir(dir)
	r := deploy(t, composefile.Options{Files: []string{"compose.yaml", "../prod.yaml"}}, nil)
	r.files.Source.Unapplied = []string{"acme_db"}
	r.files.Changed = []string{"acme_web"}

	back, report := r.handBack(t)
	wantParts(t, report, "../other.yaml outside the project's directory: copy outside-project/1-other.yaml there",
		"large.yaml not stored, because a release keeps 256 KiB", "web.env an env file with TOKEN", ".env an env file with the unstored TAG",
		"conf/key holds secrets", ".env holds secrets", "../shared outside the project's directory", "FROM_SHELL, TAG came from",
		"did not apply these files to acme_db", "or stopped acme_web since", "-f outside-project/2-prod.yaml --keep-secrets --dry-run")
	if written := fmt.Sprint(filesIn(t, back)); strings.Contains(written+report, "tulip") || !strings.Contains(written, "public") {
		t.Errorf("the files are %s", written)
	}
}

func TestSyncMountIsStoredUnlessItHasAPrivateFile(t *testing.T) {
	for _, c := range []struct {
		mount, file string
		isStored    bool
	}{
		{".", "index.php", true},
		{".", ".env", false},
		{"./conf", "conf/public", true},
		{"./conf", "conf/key", false},
		{"./conf/key", "conf/key", false},
		{"..", ".env", false},
	} {
		compose := "{services: {web: {image: web, volumes: ['" + c.mount + ":/app']}}, secrets: {key: {file: conf/key}}}"
		t.Chdir(folder(t, map[string]string{"compose.yaml": compose, c.file: "A=tulip"}))
		r := deploy(t, composefile.Options{}, nil)

		isStored := slices.ContainsFunc(r.files.Source.Inputs, func(i api.ProjectInput) bool { return i.Kind == api.InputSync && i.Data != nil })
		back, _ := r.handBack(t)
		if isWritten := filesIn(t, back)[c.file] != ""; isStored != c.isStored || isWritten != c.isStored {
			t.Errorf("%s in the mount %s: stored is %v, and written is %v", c.file, c.mount, isStored, isWritten)
		}
	}
}

func TestRemovedConfigIsOnlyMissing(t *testing.T) {
	t.Chdir(folder(t, map[string]string{"compose.yaml": "services: {web: {image: web, volumes: ['./motd:/motd:ro']}}", "motd": "hello"}))
	r := deploy(t, composefile.Options{}, nil)
	r.app.Configs = nil

	_, report := r.handBack(t)
	wantParts(t, report, "Wrote 1 file", "motd its config has been removed", "--dry-run")
}

func TestWriteLeavesNothingAfterAFailure(t *testing.T) {
	file := entry{mode: defaultFileMode, data: []byte("new")}
	canceled, cancel := context.WithCancel(t.Context())
	cancel()

	for name, c := range map[string]struct {
		ctx   context.Context
		files tree
	}{
		"a path that leaves":  {t.Context(), tree{"a": file, "z/../../out": file}},
		"an absolute path":    {t.Context(), tree{"/out": file}},
		"a file below a file": {t.Context(), tree{"a/b": file, "c": file, "c/d": file}},
		"an interrupt":        {canceled, tree{"a": file}},
	} {
		parent := t.TempDir()
		must(t, os.Mkdir(filepath.Join(parent, "empty"), 0o755))
		for _, dir := range []string{"new", "empty"} {
			if _, err := write(c.ctx, filepath.Join(parent, dir), c.files); err == nil {
				t.Errorf("%s: no error", name)
			}
		}
		if left, _ := fs.Glob(os.DirFS(parent), "*"); !slices.Equal(left, []string{"empty"}) || len(filesIn(t, parent)) > 0 {
			t.Errorf("%s has left %v and %v", name, left, filesIn(t, parent))
		}
	}
}

func TestWriteOverwritesNothing(t *testing.T) {
	dir := folder(t, map[string]string{"a": "old"})
	for _, target := range []string{dir, filepath.Join(dir, "a")} {
		if _, err := write(t.Context(), target, tree{"b": {mode: defaultFileMode}}); err == nil {
			t.Errorf("%s was accepted", target)
		}
	}

	link := entry{mode: fs.ModeSymlink, data: []byte(dir)}
	failed, err := write(t.Context(), t.TempDir(), tree{"link": link, "link/b": {mode: defaultFileMode}})
	if err != nil || !slices.Equal(failed, []string{"link"}) || !reflect.DeepEqual(filesIn(t, dir), map[string]string{"a": "old"}) {
		t.Errorf("with a file below a link: %v, %v, and the link's target has %v", failed, err, filesIn(t, dir))
	}
}
