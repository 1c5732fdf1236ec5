package composefile

import (
	"bytes"
	"compress/gzip"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
	servicefiles "github.com/minictl/minictl/cmd/internal/services/files"
)

// sources returns what a service has at each target: a config, a host's path, or the path that a volume stands for.
func sources(t *testing.T, app *Application, service string) string {
	t.Helper()
	var out []string
	c := containerOf(t, app, service)
	for _, r := range c.Configs {
		out = append(out, r.File.Name+"=config")
	}

	for _, m := range c.Mounts {
		source := m.Source
		if i := slices.IndexFunc(app.Volumes, func(v Volume) bool { return v.Name == m.Source }); i >= 0 {
			source = fmt.Sprintf("copy(%s)%s", app.Volumes[i].Path, m.VolumeOptions.Subpath)
		}
		if slices.ContainsFunc(app.Uploads, func(u Upload) bool { return u.Tag == m.Source }) {
			source = "upload"
		}
		out = append(out, m.Target+"="+source)
	}
	return strings.Join(out, " ")
}

func TestRelativeMounts(t *testing.T) {
	noise := make([]byte, api.MaxConfig)
	rand.Read(noise)

	for _, c := range []struct{ name, volumes, afar, onHome, note string }{
		{"read-only", "./a.conf:/a:ro, ./conf:/c:ro, ../shop/empty:/e:ro", "/a=config /c=config /e=config", "/a=config /c=config /e=config", ""},
		{"through PWD", "'${PWD}/conf:/c:ro', /shop:/s", "/c=config /s=/shop", "/c=config /s=/shop", ""},
		{"directory", "./conf:/c", "/c=copy(./conf)", "/c=/srv/shop/conf", "a service can write there"},
		{"file", "./a.conf:/a", "/a=copy(./a.conf)a.conf", "/a=/srv/shop/a.conf", "add :ro"},
		{"outside", "../data:/d", "/d=copy(../data)", "/d=/srv/data", "../data stays"},
		{"all of it", ".:/src", "/src=copy(.)", "/src=/srv/shop", ". stays"},
		{"missing", "./gone:/g:ro", "/g=copy(./gone)", "/g=/srv/shop/gone", "does not exist here"},
		{"large file", "./big/noise:/n:ro", "/n=upload", "/n=upload", ""},
		{"large directory", "./big:/b:ro", "/b=upload", "/b=upload", ""},
		{"written by an inactive service", "./certs:/c:ro", "/c=copy(./certs)", "/c=/srv/shop/certs", "a service can write there"},
		{
			"written below", "./conf:/c:ro, ./conf/new:/n, ./conf/sub:/s:ro",
			"/s=config /c=copy(./conf) /n=copy(./conf)new", "/s=config /c=/srv/shop/conf /n=/srv/shop/conf/new", "each of ./conf, ./conf/new stays",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := web("restart: always, volumes: [" + c.volumes + "]")
			f["compose.yaml"] += "  certbot: {image: a, profiles: [renew], volumes: [./certs/live:/live]}"
			f["a.conf"], f["empty"], f["conf/sub/b"], f["certs/key"], f["big/noise"] = "a", "", "b", "key", string(noise)
			dir := f.write(t)
			t.Chdir(dir)

			for site, want := range map[Site]string{afar: c.afar, onHome: c.onHome} {
				app := mustTranslate(t, dir, site)
				if got := sources(t, app, "web"); got != want {
					t.Errorf("%v: got %s, want %s", site, got, want)
				}
				if site == afar {
					wantText(t, "notes", app.Notes, c.note)
				}

				if pinned := at(serviceOf(t, app, "web"), "T.Placement.Constraints") == home; pinned != strings.Contains(want, "=/") {
					t.Errorf("%v: pinned is %v", site, pinned)
				}
			}
		})
	}
}

func TestDataStaysInItsVolume(t *testing.T) {
	dir := files{"data/db/row": ""}.write(t)
	site := afar
	deploy := func(services, want string) {
		t.Helper()
		save(t, dir+"/compose.yaml", "services: {db: {image: a, volumes: [./data/db:/d]}, "+services+"}")
		app := mustTranslate(t, dir, site)

		got := sources(t, app, "db")
		if services != "" {
			got += " " + sources(t, app, "backup")
		}
		if got != want {
			t.Errorf("with %q: got %s, want %s", services, got, want)
		}

		site.ExistingData = &ExistingData{}
		for _, v := range app.Volumes {
			site.ExistingData.Mounted = append(site.ExistingData.Mounted, v.Name)
		}
	}
	const backup, apart = "backup: {image: a, volumes: ['./data:/all:ro']}", "/d=copy(./data/db) /all/db=copy(./data/db) /all=copy(./data)"

	deploy("", "/d=copy(./data/db)")
	deploy(backup, apart)
	deploy(backup, apart)
	site.ExistingData = &ExistingData{Left: map[string][]string{"shop_db": site.ExistingData.Mounted}} // stack rm
	deploy(backup, apart)
	deploy("backup: {image: a, volumes: ['./data:/all:ro', '/srv:/all/db']}", "/d=copy(./data/db) /all=copy(./data) /all/db=/srv")

	site.ExistingData = nil
	deploy(backup, "/d=copy(./data)db /all=copy(./data)")
	deploy("", "/d=copy(./data)db")
}

func TestRelativeToTheirFile(t *testing.T) {
	f := files{
		"compose.yaml":     "include: [db/compose.yaml]\nservices: {web: {extends: {file: base/base.yaml, service: base}}}",
		"db/compose.yaml":  "services: {db: {image: db, env_file: db.env, volumes: [./data:/data, /abs:/abs]}}",
		"db/db.env":        "A=1",
		"base/base.yaml":   "services: {base: {image: app, volumes: [./files:/files, '~/x:/x']}}",
		"base/files/a.txt": "",
	}
	t.Setenv("HOME", "/home/me")
	app := mustTranslate(t, f.write(t), onHome)

	got := sources(t, app, "db") + " " + sources(t, app, "web")
	if want := "/data=/srv/shop/db/data /abs=/abs /files=/srv/shop/base/files /x=/home/me/x"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestArchive(t *testing.T) {
	f := web("volumes: [./link:/c:ro, /c/node_modules, './run.sh:/c/sub/run.sh:ro']")
	f["conf/run.sh"], f["conf/key"], f["run.sh"] = "#!/bin/sh", "private", ""
	dir := f.write(t)
	chmod(t, dir+"/conf", 0o750)
	chmod(t, dir+"/conf/run.sh", 0o755)
	chmod(t, dir+"/conf/key", 0o600)
	for link, to := range map[string]string{"link": "conf", "conf/current": "/etc/key"} {
		if err := os.Symlink(to, filepath.Join(dir, link)); err != nil {
			t.Fatal(err)
		}
	}

	config := mustTranslate(t, dir, afar).Configs[0]
	unzipped, err := gzip.NewReader(bytes.NewReader(config.Data))
	if err != nil || config.Labels[api.LabelArchive] == "" || servicefiles.CheckArchive(config.Data) != nil {
		t.Fatalf("%s is no archive: %v", config.Name, err)
	}
	want := []string{"./ 750", "current 777 /etc/key", "key 600 private", "run.sh 755 #!/bin/sh", "node_modules/ 755", "sub/ 755", "sub/run.sh 644"}
	if got := listing(t, unzipped); !slices.Equal(got, want) {
		t.Errorf("it holds %q", got)
	}

	if err := os.Chtimes(dir+"/conf/key", time.Time{}, time.Unix(1, 0)); err != nil {
		t.Fatal(err)
	}
	if name := mustTranslate(t, dir, afar).Configs[0].Name; name != config.Name {
		t.Errorf("a new time renames it to %s", name)
	}
	chmod(t, dir+"/conf/key", 0o644)
	if name := mustTranslate(t, dir, afar).Configs[0].Name; name == config.Name {
		t.Error("a new mode does not rename it")
	}
}

func TestSeeds(t *testing.T) {
	f := web("volumes: [./data:/data, ./data/new/deep:/deep, ./acme.json:/acme.json, ./gone:/gone]")
	f["data/row"], f["acme.json"] = "1", "{}"
	dir := f.write(t)
	chmod(t, dir+"/data", 0o700)

	var got []string
	for _, v := range mustTranslate(t, dir, afar).Volumes {
		var archive bytes.Buffer
		if err := v.Seed(&archive); err != nil {
			t.Fatal(err)
		}
		got = append(got, fmt.Sprint(v.Path, listing(t, &archive)))
	}
	want := []string{"./acme.json[acme.json 644 {}]", "./data[./ 700 row 644 1 new/ 755 new/deep/ 755]", "./gone[./ 755]"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}

func TestSecretsAndConfigs(t *testing.T) {
	long := strings.Repeat("x", 70)
	dir := files{"key": "k", "empty": "", ".env": "PW=secret", "compose.yaml": `
services:
  web:
    image: app
    secrets: [key, {source: pw, target: password, uid: '70', mode: 0400}, theirs, empty]
    configs: [{source: ` + long + `, target: /etc/a}]
  other: {image: app, secrets: [key]}
secrets: {key: {file: key}, pw: {environment: PW}, theirs: {external: true, name: shared}, empty: {file: empty}, unused: {file: gone}}
configs: {` + long + `: {content: "pw=$PW"}}
`}.write(t)
	chmod(t, dir+"/key", 0o640)
	app := mustTranslate(t, dir, afar)

	data := map[string]string{"shared": "theirs"}
	for _, s := range app.Secrets {
		data[s.Name] = string(s.Data) + s.Labels[api.LabelEmpty]
	}
	var got []string
	for _, r := range containerOf(t, app, "web").Secrets {
		got = append(got, fmt.Sprintf("%s %s %o %s", r.File.Name, r.File.UID, r.File.Mode, data[r.SecretName]))
	}
	want := []string{
		fmt.Sprintf("/run/secrets/key %d 640 k", os.Getuid()), "/run/secrets/password 70 400 secret", "/run/secrets/theirs 0 444 theirs",
		fmt.Sprintf("/run/secrets/empty %d 644 true", os.Getuid()),
	}
	if !slices.Equal(got, want) || len(app.Secrets) != 3 {
		t.Errorf("got %q from %d secrets", got, len(app.Secrets))
	}
	if c := app.Configs[0]; len(c.Name) != 64 || string(c.Data) != "pw=secret" {
		t.Errorf("the config %s has %q", c.Name, c.Data)
	}

	save(t, dir+"/.env", "PW=changed")
	var kept []bool
	for i, s := range mustTranslate(t, dir, afar).Secrets {
		kept = append(kept, s.Name == app.Secrets[i].Name)
	}
	if !slices.Equal(kept, []bool{true, false, true}) {
		t.Errorf("names that a new password leaves alone: %v", kept)
	}
}

func TestVolumesFromBringsItsOwnFiles(t *testing.T) {
	app := mustTranslate(t, files{"a": "", "b": "", "compose.yaml": `
services:
  data: {image: a, volumes: ["./a:/a:ro", "./b:/b:ro"], secrets: [optional]}
  web: {image: a, volumes_from: [data], volumes: ["/srv:/b"]}
secrets: {optional: {file: /dev/null}}
`}.write(t), afar)

	if got := sources(t, app, "web"); got != "/a=config /b=/srv" || len(containerOf(t, app, "web").Secrets) != 1 {
		t.Errorf("web has %s and %s", got, marshal(containerOf(t, app, "web").Secrets))
	}
}

func TestWritesHome(t *testing.T) {
	for volume, want := range map[string]bool{
		"./data:/d": true, "/srv:/d": true, "'/srv:/d:ro'": false, "/var/run/docker.sock:/d": false, "/d": false,
	} {
		if app := mustTranslate(t, web("volumes: ["+volume+"]").write(t), onHome); app.WritesHostPaths != want {
			t.Errorf("%s: %t", volume, app.WritesHostPaths)
		}
	}
}
