package composefile

import (
	"encoding/binary"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestFinding(t *testing.T) {
	dir := files{
		"docker-compose.yml":   "services: {web: {image: 'app:${TAG-none}'}, extra: {image: extra, profiles: [more]}}",
		"compose.override.yml": "services: {web: {user: override}}",
		"named.yml":            "name: named\nservices: {web: {image: '${COMPOSE_PROJECT_NAME}'}}",
		".env":                 "TAG=dotenv",
		"other.env":            "TAG=other\nCOMPOSE_PROFILES=more",
		"src/main.go":          "",
	}.write(t)

	for name, c := range map[string]struct {
		in   string
		env  map[string]string
		o    Options
		want string
	}{
		"by default":        {want: "shop_web app:dotenv override"},
		"from below":        {in: "src", want: "shop_web app:dotenv override"},
		"variables win":     {env: map[string]string{"TAG": "set", "COMPOSE_PROJECT_NAME": "env"}, want: "env_web app:set override"},
		"-f":                {in: "src", o: Options{Files: []string{"../docker-compose.yml"}}, want: "shop_web app:dotenv"},
		"-f -":              {o: Options{Files: []string{"-"}, Stdin: strings.NewReader("services: {in: {image: $TAG}}")}, want: "shop_in dotenv"},
		"COMPOSE_FILE":      {env: map[string]string{"COMPOSE_FILE": "named.yml"}, want: "named_web named"},
		"-p":                {o: Options{Files: []string{"named.yml"}, Name: "flag"}, want: "flag_web flag"},
		"--profile":         {o: Options{Profiles: []string{"more"}}, want: "shop_extra extra shop_web app:dotenv override"},
		"--env-file":        {o: Options{EnvFiles: []string{"other.env"}}, want: "shop_extra extra shop_web app:other override"},
		"COMPOSE_ENV_FILES": {env: map[string]string{"COMPOSE_ENV_FILES": ".env,other.env"}, want: "shop_extra extra shop_web app:other override"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(filepath.Join(dir, c.in))
			for name, v := range c.env {
				t.Setenv(name, v)
			}
			app, err := translate(t, c.o, afar)
			if err != nil {
				t.Fatal(err)
			}

			var got []string
			for _, s := range app.Services {
				c := s.Spec.TaskTemplate.ContainerSpec
				got = append(got, strings.TrimSpace(s.Spec.Name+" "+c.Image+" "+c.User))
			}
			if got := strings.Join(got, " "); got != c.want {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}

func TestLoadErrors(t *testing.T) {
	for want, f := range map[string]files{
		"no compose.yaml or docker-compose.yml in":    {"README": ""},
		"empty compose file":                          {"compose.yaml": ""},
		"compose.yaml: line 2: the text is not UTF-8": {"compose.yaml": "services:\n # caf\xe9"},
		"Line 2 has a tab":                            {"compose.yaml": "services:\n\tweb: {}"},
		"Line 3 has a tab or a no-break space":        {"compose.yaml": "services:\n  web:\n    image:\u00a0a\n    user: b"},
		"required variable PW is missing":             web("user: '${PW:?}'"),
		"from git or a registry are not supported":    {"compose.yaml": "include: ['oci://registry.invalid/app']"},
		"compose.yaml: a key has the wrong kind of":   {"compose.yaml": "services: {a: {extends: {service: b, file: 7}}}"},
	} {
		_, err := Load(t.Context(), Options{Dir: f.write(t)})
		wantText(t, "the error", err, want)
	}
}

func TestUnsetVariablesWarn(t *testing.T) {
	f := web("env_file: a.env, user: $NO_USER, hostname: $NO_USER")
	f["a.env"] = "A=$NO_VALUE"
	p, err := Load(t.Context(), Options{Dir: f.write(t)})
	if err != nil || len(p.Warnings) != 2 {
		t.Fatalf("%v, %v", p, err)
	}
	wantText(t, "the warnings", p.Warnings, `"NO_USER" variable is not set`, `"NO_VALUE" variable is not set`)
}

func TestFilesAsPeopleSaveThem(t *testing.T) {
	for name, as := range map[string]func(string) string{
		"plain":    func(s string) string { return s },
		"BOM":      func(s string) string { return "\ufeff" + s },
		"CRLF":     func(s string) string { return strings.ReplaceAll(s, "\n", "\r\n") },
		"CR":       func(s string) string { return strings.ReplaceAll(s, "\n", "\r") },
		"unending": func(s string) string { return strings.TrimSpace(s) },
		"UTF-16": func(s string) string {
			text, _ := binary.Append(nil, binary.LittleEndian, utf16.Encode([]rune("\ufeff"+s)))
			return string(text)
		},
	} {
		app := mustTranslate(t, files{
			"compose.yaml": as("services:\n  web:\n    image: app\n    environment: [A=$A, D=own]\n    label_file: labels\n" +
				"    env_file: [a.env, {path: raw.env, format: raw}, {path: gone.env, required: false}]\n"),
			".env":    as("A='p#ss é' # comment\nPASSED=on\n"),
			"a.env":   as("B=\"${A}!\"\nD=loses\nPASSED\n"),
			"raw.env": as("C=\"$A\"\n"),
			"labels":  as("a.b=c\nd=e\n"),
		}.write(t), afar)

		c := containerOf(t, app, "web")
		if want := []string{"A=p#ss é", "B=p#ss é!", `C="$A"`, "D=own", "PASSED=on"}; !slices.Equal(c.Env, want) || c.Labels["a.b"] != "c" {
			t.Errorf("%s: %q, %v", name, c.Env, c.Labels)
		}
	}
}

func TestAllProblemsAtOnce(t *testing.T) {
	_, err := translate(t, Options{Dir: files{
		"compose.yaml": `include: [sub/compose.yaml]
x-gpu: &gpu
  gpus: [{device_ids: [a b]}]
services:
  web:
    <<: *gpu
    image: nginx
    ports: ['80:80']
    env_file: gone.env
    tmpfs: ['/run:colour=red']
    secrets: [password]
  worker:
    extends: {file: base.yaml, service: base}
    ports: ['80:81']
  off: {image: a, profiles: [off], gpus: [{driver: none}]}
secrets:
  password: {environment: NO_PASSWORD}
`,
		"compose.override.yaml": "services:\n  web:\n    restart: sometimes\n",
		"base.yaml":             "services:\n  base:\n    image: app\n    isolation: hyperv\n",
		"sub/compose.yaml":      "services:\n  db:\n    image: db\n    logging: {driver: gelf}\n",
	}.write(t)}, afar)

	want := `cannot deploy shop as it is written:
  base.yaml:4: services.worker.isolation: it is for Windows containers: leave it out
  compose.override.yaml:3: services.web.restart: "sometimes" is unknown: choose "no", always, unless-stopped, on-failure or on-failure:5
  compose.yaml:3: services.web.gpus: invalid GPU "a b": use its index, such as 0, or its UUID
  compose.yaml:9: services.web.env_file: gone.env does not exist: create it, or add required: false
  compose.yaml:10: services.web.tmpfs: invalid tmpfs option "colour=red"
  compose.yaml:14: services.worker.ports: web has port 80/tcp too: change one of them
  compose.yaml:17: secrets.password.environment: NO_PASSWORD is not set: export it, or add it to .env
  sub/compose.yaml:4: services.db.logging: minictl does not support --log-driver gelf yet; leave it out`
	if fmt.Sprint(err) != want {
		t.Errorf("got:\n%v\nwant:\n%s", err, want)
	}
}

// Whatever compose-go loads is translated or refused, the same way each time.
func FuzzApplication(f *testing.F) {
	for _, keys := range []string{
		"ports: ['127.0.0.1:1-2:3-4/udp'], expose: [1-2], restart: 'on-failure:1'", "network_mode: 'container:shop-web-1', pid: 'service:web'",
		"volumes: ['./a:/a:ro', './a/b:/a/b', /c], tmpfs: /a/d, volumes_from: ['container:x:ro']", "ulimits: {nofile: {soft: 1, hard: 2}}",
		"networks: {default: {ipv4_address: 10.0.0.2}}, build: {ssh: [default], args: [A]}, security_opt: ['label:disable']",
	} {
		f.Add(keys)
	}

	dir := f.TempDir()
	f.Fuzz(func(t *testing.T, keys string) {
		if strings.Contains(keys, "..") || strings.Contains(keys, "_file") || strings.Contains(keys, "seccomp") {
			return // it would read this machine's files
		}
		text := web(keys)["compose.yaml"]
		p, err := Load(t.Context(), Options{Name: "shop", Dir: dir, Files: []string{"-"}, Stdin: strings.NewReader(text)})
		if err != nil {
			return
		}

		result := func() string {
			app, err := p.Application(afar)
			return fmt.Sprint(string(marshal(value(app).Services)), value(app).Notes, err)
		}
		if first, second := result(), result(); first != second {
			t.Errorf("two results:\n%s\n%s", first, second)
		}
	})
}

func TestLongNames(t *testing.T) {
	long := strings.Repeat("a", 70)
	app := mustTranslate(t, files{"compose.yaml": "services: {" + long + "1: {image: a}, " + long + "2: {image: a}, b_: {image: a}}"}.write(t), afar)
	for _, s := range app.Services {
		if name := s.Spec.Name; len(name) > 63 || strings.HasSuffix(name, "_") {
			t.Errorf("the cluster refuses %s", name)
		}
	}
}

func TestBuild(t *testing.T) {
	dir := files{".env": "TOKEN=t0ken\nVERSION=7", "compose.yaml": `
services:
  app:
    build:
      context: src
      dockerfile: docker/File
      args: [VERSION, NOT_SET_HERE]
      tags: [app:7]
      platforms: [linux/amd64, linux/arm64]
      additional_contexts: {base: 'service:zbase'}
      secrets: [token, {source: key, target: id}]
      ssh: [default]
      cache_from: [type=gha, app:cache]
  zbase: {image: base:1, profiles: [off], depends_on: [app], build: {dockerfile_inline: FROM scratch}}
secrets: {token: {environment: TOKEN}, key: {file: 'a,b'}}
`}.write(t)
	app := mustTranslate(t, dir, afar)

	var got []string
	for _, b := range app.Builds {
		got = append(got, strings.ReplaceAll(filepath.ToSlash(fmt.Sprint(b)), dir, "DIR"))
	}
	want := []string{
		"{shop_zbase base:1 [-t base:1 -f - DIR] FROM scratch []}",
		"{shop_app shop-app [-t shop-app -t app:7 -f DIR/src/docker/File --cache-from app:cache --build-arg VERSION=7 --ssh default " +
			`--build-context base=docker-image://base:1 --secret id=token,env=TOKEN --secret id=id,"src=DIR/a,b" DIR/src]  [TOKEN=t0ken]}`,
	}
	if !slices.Equal(got, want) || len(app.Secrets) > 0 {
		t.Errorf("got:\n%s\nand the secrets %v", strings.Join(got, "\n"), app.Secrets)
	}
	if len(app.Services) != 1 || app.Services[0].Pull != "build" {
		t.Errorf("the services are %+v", app.Services)
	}

	_, err := translate(t, Options{Dir: files{"compose.yaml": "services: {a: {build: {additional_contexts: {a: 'service:a'}}}}"}.write(t)}, afar)
	wantText(t, "the error", err, "its image is built from itself")
}

func TestImageWithoutItsSource(t *testing.T) {
	for file, builds := range map[string]int{"README": 0, "Dockerfile": 1, "dockerfile": 1} {
		f := web("build: .")
		f[file] = ""
		p, err := Load(t.Context(), Options{Dir: f.write(t)})
		if err != nil {
			t.Fatal(err)
		}
		if app, err := p.Application(afar); err != nil || len(app.Builds) != builds || len(p.Warnings) != 1-builds {
			t.Errorf("with %s: %+v, %v, %q", file, app, err, p.Warnings)
		}
	}
}

func TestSettingsOfTheClient(t *testing.T) {
	f := web("environment: [NO_PROXY=own]")
	f[".env"] = "COMPOSE_REMOVE_ORPHANS=1"
	p, err := Load(t.Context(), Options{Dir: f.write(t), Proxy: map[string]*string{"HTTP_PROXY": new("proxy"), "NO_PROXY": new("local")}})
	if err != nil || !p.RemoveOrphans || p.IgnoreOrphans {
		t.Fatalf("%+v, %v", p, err)
	}

	app, err := p.Application(afar)
	if err != nil {
		t.Fatal(err)
	}
	if env := containerOf(t, app, "web").Env; !slices.Equal(env, []string{"HTTP_PROXY=proxy", "NO_PROXY=own"}) {
		t.Errorf("the environment is %q", env)
	}
}

func TestMisspeltKeyHasItsLine(t *testing.T) {
	for keys, want := range map[string]string{
		"restrat: always": "compose.yaml:2: services.web.restrat: compose has no such key",
		"depends_on: {db: {condition: service_helthy}}": "compose.yaml:2: services.web.depends_on.db.condition: ",
	} {
		if _, err := translate(t, Options{Dir: web(keys).write(t)}, afar); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%s: %v", keys, err)
		}
	}
}

func TestOnlySelectedServicesNeedTheirEnvFiles(t *testing.T) {
	dir := files{"compose.yaml": "services: {db: {image: a, env_file: missing}, web: {image: a, depends_on: [db]}, tool: {image: a}}"}.write(t)
	for names, isRefused := range map[string]bool{"": true, "db": true, "web": true, "tool": false} {
		if _, err := translate(t, Options{Dir: dir, Services: strings.Fields(names)}, afar); (err != nil) != isRefused {
			t.Errorf("services %q: %v", names, err)
		}
	}
}

func TestOnlySelectedServicesClaimContainerNames(t *testing.T) {
	dir := files{"compose.yaml": "services: {a: {image: a, container_name: app}, b: {image: a, container_name: app}}"}.write(t)
	for names, isRefused := range map[string]bool{"": true, "a b": true, "a": false} {
		if _, err := translate(t, Options{Dir: dir, Services: strings.Fields(names)}, afar); (err != nil) != isRefused {
			t.Errorf("services %q: %v", names, err)
		}
	}
}

func TestWhereTheNameComesFrom(t *testing.T) {
	const services = "\nservices: {web: {image: app}}"
	const named = "name: a" + services
	for name, c := range map[string]struct {
		files files
		o     Options
		want  string
	}{
		"the folder":        {files{"compose.yaml": services}, Options{}, "compose.yaml"},
		"the file":          {files{"compose.yaml": named}, Options{}, "compose.yaml"},
		"another file":      {files{"a.yaml": named, "b.yaml": "name: b"}, Options{Files: []string{"a.yaml", "b.yaml"}}, "b.yaml"},
		"-p":                {files{"compose.yaml": named}, Options{Name: "b"}, api.NamedInCommand},
		"-p with that name": {files{"compose.yaml": named}, Options{Name: "a"}, "compose.yaml"},
		"a variable":        {files{"compose.yaml": "name: a-${STAGE}" + services, ".env": "STAGE=b"}, Options{}, api.NamedInCommand},
		".env":              {files{"compose.yaml": services, ".env": "COMPOSE_PROJECT_NAME=b"}, Options{}, api.NamedInDotEnv},
		"--env-file":        {files{"compose.yaml": services, "b": "COMPOSE_PROJECT_NAME=b"}, Options{EnvFiles: []string{"b"}}, "-p"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(c.files.write(t))
			p, err := Load(t.Context(), c.o)
			if err != nil {
				t.Fatal(err)
			}
			if p.NamedIn() != c.want {
				t.Errorf("got %q, want %q", p.NamedIn(), c.want)
			}
		})
	}
}
