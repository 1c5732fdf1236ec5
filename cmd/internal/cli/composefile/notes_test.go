package composefile

import (
	"fmt"
	"strings"
	"testing"
)

func TestTrapsAreSaidOnce(t *testing.T) {
	const top = "\nvolumes: {db: {}}\nsecrets: {s: {file: compose.yaml}}\nnetworks: {lan: {driver: macvlan}}"
	for keys, want := range map[string]string{
		"restart: 'no'":              "a, b will not come back",
		"restart: 'no', ports: [80]": "a, b will not come back after an exit, a reboot",
		"ports: [80]":                "a, b will not come back after an exit:",
		"restart: always, volumes: ['db:/v'], deploy: {mode: global}":     "the replicas of a, b share a volume only within a host",
		"restart: always, networks: [lan]":                                "the names of a, b do not resolve",
		"restart: always, secrets: [{source: s, uid: '7'}]":               "apply to the secrets and configs of a, b",
		"restart: always, pull_policy: build, build: {platforms: [x, y]}": "of the platforms of a, b",
	} {
		text := fmt.Sprintf("services: {a: {image: a, %s}, b: {image: b, %[1]s}, c: {image: c, restart: always}}", keys)
		app := mustTranslate(t, files{"compose.yaml": text + top}.write(t), afar)
		if all := strings.Join(app.NotesOn([]string{"shop_b"}), "\n"); strings.Count(all, want) != 1 {
			t.Errorf("%s: the notes are %q, want %q once", keys, all, want)
		}
		if all := strings.Join(app.NotesOn([]string{"shop_c"}), "\n"); want != "" && strings.Contains(all, want) {
			t.Errorf("%s: a change of another service says %q", keys, all)
		}
	}
}

func TestWhatTravelsIsSaid(t *testing.T) {
	f := web("restart: always, volumes: ['.:/app:ro', './tls/site.key:/key:ro']")
	f[".env"], f[".env.example"], f["tls/site.key"], f["tls/site.crt"] = "PW=a", "", "", ""
	wantText(t, "notes", mustTranslate(t, f.write(t), afar).Notes,
		"a copy of ., ./tls/site.key travels", "not encrypted", "config inspect shows ./.env, ./tls/site.key: ")
}
