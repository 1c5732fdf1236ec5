package composefile

import (
	"fmt"
	"strings"
	"testing"
)

func TestCopies(t *testing.T) {
	const text = `x-copies: &often
  every: 15m
  keep: "${KEEP:-3}"
services:
  db: {image: postgres, volumes: ["pg:/pg", "shared:/shared"], x-copies: *often}
volumes:
  pg:
    x-copies: *often
  shared:
    external: true
    x-copies: {<<: *often, host: host3}
  spare: {name: other, x-copies: {every: 1h}}
  slip: {x-copy: *often}
`
	p, err := Load(t.Context(), Options{Dir: files{"compose.yaml": strings.ReplaceAll(text, "\n", "\r\n")}.write(t)})
	if err != nil {
		t.Fatal(err)
	}

	var got []string
	for _, w := range p.Copies {
		got = append(got, fmt.Sprintf("%s %s %d %q %t", w.Volume, w.Interval(), w.Keep, w.To, w.Unused))
	}
	wantText(t, "the schedules", got, `[shop_pg 15m 3 "" false shared 15m 3 "host3" false other 1h 0 "" true]`)

	_, err = translate(t, Options{Dir: files{"compose.yaml": strings.Replace(text, "keep", "kep", 1)}.write(t)}, afar)
	wantText(t, "the refusal", err, "compose.yaml:3: volumes.pg.x-copies.kep: there is no such key",
		"services.db.x-copies: it has no effect", "volumes.slip.x-copy: it has no effect")
}

func TestCopiesOfABindMount(t *testing.T) {
	const text = `services:
  db: {image: postgres, volumes: [{type: bind, source: ./data, target: /pg, x-copies: {every: 1h}}]}
  web: {image: nginx, volumes: ["./data/log:/log:ro"]}
`
	dir := files{"compose.yaml": text}.write(t)
	for device, site := range map[string]Site{"/srv/shop/data": onHome, "": afar} {
		app := mustTranslate(t, dir, site)
		for name, subpath := range map[string]string{"db": "", "web": "log"} {
			m := serviceOf(t, app, name).Spec.TaskTemplate.ContainerSpec.Mounts[0]
			if len(app.Copies) != 1 || m.Source != app.Copies[0].Volume {
				t.Fatalf("%s mounts %s, and the schedules are %+v", name, m.Source, app.Copies)
			}
			if o := m.VolumeOptions; o.Subpath != subpath || value(o.DriverConfig).Options["device"] != device {
				t.Errorf("%s mounts %q of %+v", name, o.Subpath, o.DriverConfig)
			}
		}
	}

	for want, edit := range map[string][2]string{
		"x-copies.kep of data: there is no such key": {"1h", "1h, kep: 1"},
		"is read-only here":                          {"/pg,", "/pg, read_only: true,"},
		"is no directory":                            {"./data,", dir + "/compose.yaml,"},
		"overlap":                                    {`"./data/log:/log:ro"`, "{type: bind, source: ., target: /a, x-copies: {every: 1h}}"},
	} {
		_, err := translate(t, Options{Dir: files{"compose.yaml": strings.Replace(text, edit[0], edit[1], 1)}.write(t)}, onHome)
		wantText(t, "the refusal", err, want)
	}
}

func TestCopiesOfAPathThatIsAVolumeOnTheHome(t *testing.T) {
	for _, state := range []string{"data", "sync", "host"} {
		mount := "{type: bind, source: ./data, target: /pg, x-mount: " + state + ", x-copies: {every: 1h}}"
		app := mustTranslate(t, files{"compose.yaml": "services: {db: {image: postgres, volumes: [" + mount + "]}}"}.write(t), onHome)
		m := serviceOf(t, app, "db").Spec.TaskTemplate.ContainerSpec.Mounts[0]
		if len(app.Copies) != 1 || m.Source != app.Copies[0].Volume {
			t.Errorf("with x-mount: %s, db mounts %s, and the schedules are %+v", state, m.Source, app.Copies)
		}
	}
}

func TestCopiesFalse(t *testing.T) {
	dir := files{"compose.yaml": `services:
  web:
    image: nginx
    volumes:
      - cache:/cache/
      - rows:/rows
      - {type: bind, source: /srv/media, target: /media, x-copies: false}
      - {type: volume, target: /anonymous, x-copies: "${COPIES:-false}"}
volumes:
  cache: {x-copies: false}
  rows:
`}.write(t)
	app := mustTranslate(t, dir, onHome)
	spec := serviceOf(t, app, "web").Spec
	if got := spec.Labels["io.minictl.backup.exclude"]; got != "/cache,/media,/anonymous" || len(app.Copies) > 0 {
		t.Errorf("excluded: %q; the schedules are %+v", got, app.Copies)
	}
	if p, err := Load(t.Context(), Options{Dir: dir}); err != nil || len(p.Warnings) > 0 {
		t.Errorf("got %+v, %v", p, err)
	}
}
