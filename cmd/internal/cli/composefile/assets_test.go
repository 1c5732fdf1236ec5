package composefile

import (
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestAssets(t *testing.T) {
	for _, c := range []struct{ keys, label, note string }{
		{"x-assets: /app/dist/assets/", "/app/dist/assets", ""},
		{"x-assets: [/b, /a, /b], tmpfs: /bc", "/a,/b", ""},
		{"x-assets: []", "", ""},
		{"x-asset: /a", "", "directly below the service"},
		{"deploy: {x-assets: /a}", "", "directly below the service"},
	} {
		app := mustTranslate(t, web(c.keys).write(t), afar)
		if got := app.Services[0].Spec.Labels[api.LabelAssets]; got != c.label {
			t.Errorf("%s: the label is %q, want %q", c.keys, got, c.label)
		}
		if notes := strings.Join(app.Notes, "\n"); !strings.Contains(notes, c.note) {
			t.Errorf("%s: the notes are %q, want %q", c.keys, notes, c.note)
		}
	}

	for keys, want := range map[string]string{
		"x-assets: dist/assets":                     "its full path in the image",
		"x-assets: /":                               "its full path in the image",
		"x-assets: {path: /a}":                      "its full path in the image",
		"x-assets: /app/assets, volumes: [/app]":    "the mount at /app hides",
		"x-assets: /app/assets, tmpfs: /app/assets": "the mount at /app/assets hides",
	} {
		_, err := translate(t, Options{Dir: web(keys).write(t)}, afar)
		wantText(t, keys, err, "x-assets", want)
	}
}

func TestExplicitPaceKeepsTheGradualUpdate(t *testing.T) {
	for keys, want := range map[string]string{
		"restart: always": "true",
		"deploy: {update_config: {order: stop-first, monitor: 1m}}": "true",
		"deploy: {update_config: {parallelism: 1}}":                 "false",
		"deploy: {update_config: {delay: 5s}}":                      "false",
	} {
		if got := mustTranslate(t, web(keys).write(t), afar).Services[0].Spec.Labels[api.LabelSwitchRoutes]; got != want {
			t.Errorf("%s: the label is %q, want %q", keys, got, want)
		}
	}
}
