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
