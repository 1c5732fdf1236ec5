package composefile

import (
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/updateorder"
)

func TestRestartUnhealthy(t *testing.T) {
	for _, c := range []struct{ keys, label, note string }{
		{"restart: always, healthcheck: {test: ok}", "5m0s", ""},
		{"restart: always, x-restart-unhealthy: 600s", "10m0s", ""},
		{"restart: unless-stopped, x-restart-unhealthy: 0", "0s", ""},
		{"restart: on-failure, x-restart-unhealthy: never", "never", ""},
		{"restart: on-failure, x-restart-unhealthy: 1m", "1m0s", "no effect without restart: always or unless-stopped"},
		{"restart: always, deploy: {x-restart-unhealthy: 1m}", "5m0s", "directly below the service"},
		{"restart: always, x-restart-unhalthy: 1m", "5m0s", "directly below the service"},
		{"deploy: {mode: replicated-job}", "", ""},
		{"deploy: {mode: replicated-job}, x-restart-unhealthy: 1m", "", "that is a job"},
	} {
		app := mustTranslate(t, web(c.keys).write(t), afar)
		if got := app.Services[0].Spec.Labels[api.LabelRestartUnhealthy]; got != c.label {
			t.Errorf("%s: the label is %q, want %q", c.keys, got, c.label)
		}
		if notes := strings.Join(app.Notes, "\n"); !strings.Contains(notes, c.note) || c.note == "" && notes != "" {
			t.Errorf("%s: the notes are %q, want %q", c.keys, notes, c.note)
		}
	}

	_, err := translate(t, Options{Dir: web("x-restart-unhealthy: 300").write(t)}, afar)
	wantText(t, "a bare number", err, "x-restart-unhealthy", "such as 10m")
}

func TestDefaultOrder(t *testing.T) {
	for keys, want := range map[string]string{
		"restart: always": "true",
		"deploy: {update_config: {order: start-first}}":   "false",
		"deploy: {rollback_config: {order: start-first}}": "false",
		"deploy: {rollback_config: {order: stop-first}}":  "true",
		"deploy: {mode: replicated-job}":                  "",
	} {
		if got := mustTranslate(t, web(keys).write(t), afar).Services[0].Spec.Labels[api.LabelDefaultOrder]; got != want {
			t.Errorf("%s: the label is %q, want %q", keys, got, want)
		}
	}
}

func TestObstaclesToAnOverlap(t *testing.T) {
	for keys, want := range map[string]updateorder.Order{
		"ports: ['80:80'], tmpfs: [/tmp], pid: host":           "",
		"volumes: ['/etc/localtime:/etc/localtime']":           "",
		"volumes: ['/var/run/docker.sock:/docker.sock']":       "",
		"volumes: ['/srv/media:/media:ro']":                    "",
		"volumes: ['/srv/media:/media']":                       updateorder.OneWriter,
		"volumes: ['./data:/data']":                            updateorder.OneWriter,
		"volumes: [/data]":                                     updateorder.OneWriter,
		"container_name: front":                                updateorder.Exclusive,
		"ports: ['127.0.0.1:5432:5432']":                       updateorder.Exclusive,
		"ports: [{target: 80, mode: host}]":                    updateorder.Exclusive,
		"network_mode: host":                                   updateorder.Exclusive,
		"mac_address: '02:42:ac:11:00:02'":                     updateorder.Exclusive,
		"networks: {default: {link_local_ips: [169.254.8.8]}}": updateorder.Exclusive,
		"privileged: true":                                     updateorder.Device,
		"devices: [/dev/fuse]":                                 updateorder.Device,
		"network_mode: 'container:vpn'":                        updateorder.SharedNamespace,
		"pid: 'container:vpn'":                                 updateorder.SharedNamespace,
		"volumes_from: ['container:files:ro']":                 updateorder.SharedNamespace,
	} {
		if got := updateorder.Obstacle(mustTranslate(t, web(keys).write(t), afar).Services[0].Spec); got != want {
			t.Errorf("%s: the obstacle is %q, want %q", keys, got, want)
		}
	}
}
