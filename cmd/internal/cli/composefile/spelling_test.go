package composefile

import (
	"strings"
	"testing"
)

func TestStrayKeys(t *testing.T) {
	const service = "services:\n  web:\n    image: nginx\n"
	for text, want := range map[string]string{
		`    x-cron: "@daily"`:              "services.web.x-cron: the service would run at once",
		`    x-domains: [a.test]`:           "services.web.x-domains: routes are the key x-routes",
		`    x-backup: true`:                "services.web.x-backup: it has no effect",
		`volumes: {pg: {x-backup: daily}}`:  "volumes.pg.x-backup: it has no effect",
		`x-copies: &c {every: 1d}`:          "x-copies: it has no effect",
		`x-schedule: &s "@daily"`:           "x-schedule: the service would run at once",
		`x-backup: &backup {image: restic}`: "",

		"x-copies: &c {every: 1d}\nvolumes: {pg: {x-copies: *c, x-backup: true}}": "",
	} {
		p, err := Load(t.Context(), Options{Dir: files{"compose.yaml": service + text}.write(t)})
		if err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(p.Warnings, "\n"); !strings.HasPrefix(got, want) || want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}

func TestKeysAtTheTopAreRefused(t *testing.T) {
	for _, key := range []string{`x-copies: {every: 1d}`, `x-schedule: "@daily"`, `x-routes: [a.com:80]`} {
		_, err := translate(t, Options{Dir: files{"compose.yaml": "services: {web: {image: nginx}}\n" + key}.write(t)}, afar)
		name, _, _ := strings.Cut(key, " ")
		wantText(t, key, err, "compose.yaml:2: "+name)
	}
}

func TestScheduleWithoutQuotes(t *testing.T) {
	for _, schedule := range []string{"@daily", "*/5 * * * *", "* 1,2 * * *"} {
		text := "services:\n  web:\n    x-schedule: " + schedule + " # note\n    image: nginx\n"
		_, err := Load(t.Context(), Options{Dir: files{"compose.yaml": text}.write(t)})
		wantText(t, schedule, err, "line 3 needs quotes", `x-schedule: "`+schedule+`"`)
	}
}

func TestVolumeOfOneLetter(t *testing.T) {
	project := func(mount string) string {
		return files{"compose.yaml": "services: {web: {image: nginx, volumes: [" + mount + "]}}\nvolumes: {d: {}}"}.write(t)
	}
	for _, mount := range []string{`"d:/d"`, `"d:/d:ro"`} {
		_, err := translate(t, Options{Dir: project(mount)}, afar)
		wantText(t, mount, err, "takes d: for a Windows drive")
	}

	app := mustTranslate(t, project("{type: volume, source: d, target: /d}"), afar)
	wantText(t, "the long form", containerOf(t, app, "web").Mounts[0].Source, "shop_d")
}
