package composefile

import (
	"fmt"
	"testing"
)

func TestGeneratedSecrets(t *testing.T) {
	const (
		waits    = "secrets: [password], depends_on: {init: {condition: service_completed_successfully}}"
		inVolume = "/run/secrets/password=copy(./secrets)password"
		inFolder = "/run/secrets/password=/srv/shop/secrets/password"
	)
	project := func(text, written, keys string) string {
		f := web(keys)
		f["compose.yaml"] += "  init: {image: a, volumes: ['" + written + ":/out']}\nsecrets: {password: {file: secrets/password}}"
		f["secrets/password"] = text
		return f.write(t)
	}

	for name, c := range map[string]struct {
		text, written, keys string
		site                Site
		want                string // empty if it stays a secret
	}{
		"on the server":              {"", "./secrets", waits, onHome, inFolder},
		"from a laptop":              {"", "./secrets", waits, afar, inVolume},
		"a placeholder":              {"change me", "./secrets", waits, afar, inVolume},
		"empty, and nobody waits":    {"", ".", "secrets: [password]", onHome, inFolder},
		"filled, and nobody waits":   {"text", "./secrets", "secrets: [password]", onHome, ""},
		"a job mounts all the files": {"text", ".", waits, onHome, ""},
		"nobody writes there":        {"", "./other", waits, onHome, ""},
	} {
		app := mustTranslate(t, project(c.text, c.written, c.keys), c.site)
		if got := sources(t, app, "web"); got != c.want || (len(app.Secrets) == 1) != (c.want == "") {
			t.Errorf("%s: web has the mounts %q and %d secrets", name, got, len(app.Secrets))
		}
	}

	dir := project("", ".", waits)
	deployed := running(onHome, mustTranslate(t, dir, onHome))
	save(t, dir+"/secrets/password", "generated")
	if got := sources(t, mustTranslate(t, dir, deployed), "web"); got != inFolder {
		t.Errorf("once the file is filled, web has %q", got)
	}

	for keys, cure := range map[string]string{
		"secrets: [{source: password, mode: 0400}]": "leave out uid, gid and mode",
		waits + ", deploy: {mode: global}":          "leave out the deploy section",
	} {
		_, err := translate(t, Options{Dir: project("", "./secrets", keys)}, afar)
		wantText(t, keys, fmt.Sprint(err), "password is empty", cure)
	}
}

func TestSecretStaysASecret(t *testing.T) {
	const waits = "depends_on: {init: {condition: service_completed_successfully}}"
	const data = "volumes: [{type: bind, source: ./secrets, target: /out, x-mount: data}]"
	for name, c := range map[string]struct {
		text, keys, init string
		isNew, isMounted bool
	}{
		"rotated since its volume was filled": {text: "second", keys: "secrets: [password], " + waits, init: data},
		"rotated after compose down":          {text: "second", keys: "secrets: [password], " + waits, init: data, isNew: true},
		"empty after compose down":            {keys: "secrets: [password], " + waits, init: data, isNew: true, isMounted: true},
		"a config":                            {text: "second", keys: "configs: [password], " + waits, init: data},
		"optional":                            {keys: "secrets: [password]", init: "volumes: [.:/app]"},
		"optional, on every host":             {keys: "secrets: [password], deploy: {mode: global}", init: "volumes: [./secrets:/out]"},
		"optional and new, with a mode":       {keys: "secrets: [{source: password, mode: 0400}]", init: "volumes: [.:/app]", isNew: true},
		"the writer's profile is off":         {keys: "secrets: [password]", init: "volumes: [./secrets:/out], profiles: [x]", isNew: true},
		"it has arrived empty":                {keys: "secrets: [password], " + waits, init: data, isMounted: true},
	} {
		translateWith := func(init string, site Site) (*Application, error) {
			f := web(c.keys)
			f["compose.yaml"] += "  init: {image: a, " + init + "}\n"
			f["compose.yaml"] += "secrets: {password: {file: secrets/password}}\nconfigs: {password: {file: secrets/password}}"
			f["secrets/password"] = c.text
			return translate(t, Options{Dir: f.write(t)}, site)
		}

		site := afar
		if before, _ := translateWith("", afar); !c.isNew {
			site = running(afar, before)
		}
		app, err := translateWith(c.init, site)
		if err != nil {
			t.Errorf("%s: %v", name, err)
		} else if got := sources(t, app, "web"); (len(containerOf(t, app, "web").Mounts) > 0) != c.isMounted {
			t.Errorf("%s: web has the mounts %q", name, got)
		}
	}
}
